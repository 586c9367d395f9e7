#include "textflag.h"

// func dotAVX2(a *int16, b *int8, n int) int32
TEXT ·dotAVX2(SB), NOSPLIT, $0-28
	MOVQ  a+0(FP), SI
	MOVQ  b+8(FP), DI
	MOVQ  n+16(FP), CX
	VPXOR Y0, Y0, Y0

lanes:
	VPMOVSXBW (DI), Y1
	VPMADDWD  (SI), Y1, Y1
	VPADDD    Y1, Y0, Y0
	ADDQ      $32, SI
	ADDQ      $16, DI
	SUBQ      $16, CX
	JG        lanes

	VEXTRACTI128 $1, Y0, X1
	VPADDD       X1, X0, X0
	VPHADDD      X0, X0, X0
	VPHADDD      X0, X0, X0
	VMOVD        X0, AX
	VZEROUPPER
	MOVL         AX, ret+24(FP)
	RET

// func sumsAVX2(tables, bits *byte, n int, out *[Block]uint16)
TEXT ·sumsAVX2(SB), NOSPLIT, $0-32
	MOVQ         tables+0(FP), SI
	MOVQ         bits+8(FP), DI
	MOVQ         n+16(FP), CX
	MOVQ         out+24(FP), DX
	MOVL         $0x0f, AX
	VMOVD        AX, X7
	VPBROADCASTB X7, Y7
	VPXOR        Y0, Y0, Y0 // pairs of terms as words: even vectors + 256 * odd vectors
	VPXOR        Y1, Y1, Y1 // odd vectors

next:
	PREFETCHT0     1536(DI)
	VMOVDQU        (DI), Y2
	VBROADCASTI128 (SI), Y4
	VBROADCASTI128 16(SI), Y5
	VPSRLW         $4, Y2, Y3
	VPAND          Y7, Y2, Y2
	VPAND          Y7, Y3, Y3
	VPSHUFB        Y2, Y4, Y2
	VPSHUFB        Y3, Y5, Y3
	VPADDB         Y3, Y2, Y2
	VPADDW         Y2, Y0, Y0
	VPSRLW         $8, Y2, Y2
	VPADDW         Y2, Y1, Y1
	ADDQ           $32, SI
	ADDQ           $32, DI
	SUBQ           $32, CX
	JG             next

	VPSLLW     $8, Y1, Y2
	VPSUBW     Y2, Y0, Y0        // even vectors
	VPUNPCKLWD Y1, Y0, Y2        // 0 to 7, 16 to 23
	VPUNPCKHWD Y1, Y0, Y3        // 8 to 15, 24 to 31
	VPERM2I128 $0x20, Y3, Y2, Y0
	VPERM2I128 $0x31, Y3, Y2, Y1
	VMOVDQU    Y0, (DX)
	VMOVDQU    Y1, 32(DX)
	VZEROUPPER
	RET

// EIGHT shifts the mask of vectors 8*i to 8*i+7 into AX. Predicate 5 is "not less than".
#define EIGHT(i) \
	VPMOVZXWD (16*i)(SI), Y0;         \
	VCVTDQ2PS Y0, Y0;                 \
	VMULPS    Y4, Y0, Y0;             \
	VADDPS    Y5, Y0, Y0;             \
	VMULPS    (32*i)(DI), Y0, Y0;     \
	VADDPS    (128+32*i)(DI), Y0, Y0; \
	VMULPS    (256+32*i)(DI), Y6, Y1; \
	VADDPS    Y1, Y0, Y0;             \
	VCMPPS    $5, Y7, Y0, Y0;         \
	VMOVMSKPS Y0, BX;                 \
	SHLL      $8, AX;                 \
	ORL       BX, AX

// func aboveAVX2(sums *[Block]uint16, f *Factors, t *Terms) uint32
TEXT ·aboveAVX2(SB), NOSPLIT, $0-28
	MOVQ         sums+0(FP), SI
	MOVQ         f+8(FP), DI
	MOVQ         t+16(FP), DX
	VBROADCASTSS (DX), Y4
	VBROADCASTSS 4(DX), Y5
	VBROADCASTSS 8(DX), Y6
	VBROADCASTSS 12(DX), Y7
	XORL         AX, AX
	EIGHT(3)
	EIGHT(2)
	EIGHT(1)
	EIGHT(0)
	VZEROUPPER
	MOVL         AX, ret+24(FP)
	RET
