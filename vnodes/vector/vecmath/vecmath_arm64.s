#include "textflag.h"

// Go's assembler lacks these signed instructions. The arguments are register numbers, with the destination last.
#define SXTL(n, d) WORD $(0x0f08a400 | (n<<5) | d)
#define SXTL2(n, d) WORD $(0x4f08a400 | (n<<5) | d)
#define SMLAL(m, n, d) WORD $(0x0e608000 | (m<<16) | (n<<5) | d)
#define SMLAL2(m, n, d) WORD $(0x4e608000 | (m<<16) | (n<<5) | d)

// func dotNEON(a *int16, b *int8, n int) int32
TEXT ·dotNEON(SB), NOSPLIT, $0-28
	MOVD  a+0(FP), R0
	MOVD  b+8(FP), R1
	MOVD  n+16(FP), R2
	VMOVI $0, V0.B16
	VMOVI $0, V1.B16
	VMOVI $0, V2.B16
	VMOVI $0, V3.B16

lanes:
	VLD1.P 32(R0), [V4.H8, V5.H8]
	VLD1.P 16(R1), [V6.B16]
	SXTL2(6, 7)
	SXTL(6, 6)
	SMLAL(6, 4, 0)
	SMLAL2(6, 4, 1)
	SMLAL(7, 5, 2)
	SMLAL2(7, 5, 3)
	SUBS   $16, R2
	BGT    lanes

	VADD  V1.S4, V0.S4, V0.S4
	VADD  V3.S4, V2.S4, V2.S4
	VADD  V2.S4, V0.S4, V0.S4
	VADDV V0.S4, V0
	VMOV  V0.S[0], R0
	MOVW  R0, ret+24(FP)
	RET

// func sumsNEON(tables, bits *byte, n int, out *[Block]uint16)
TEXT ·sumsNEON(SB), NOSPLIT, $0-32
	MOVD  tables+0(FP), R0
	MOVD  bits+8(FP), R1
	MOVD  n+16(FP), R2
	MOVD  out+24(FP), R3
	VMOVI $15, V20.B16
	VMOVI $0, V0.B16
	VMOVI $0, V1.B16
	VMOVI $0, V2.B16
	VMOVI $0, V3.B16

next:
	VLD1.P  32(R0), [V4.B16, V5.B16]
	VLD1.P  32(R1), [V6.B16, V7.B16]
	VUSHR   $4, V6.B16, V16.B16
	VUSHR   $4, V7.B16, V17.B16
	VAND    V20.B16, V6.B16, V6.B16
	VAND    V20.B16, V7.B16, V7.B16
	VTBL    V6.B16, [V4.B16], V6.B16
	VTBL    V7.B16, [V4.B16], V7.B16
	VTBL    V16.B16, [V5.B16], V16.B16
	VTBL    V17.B16, [V5.B16], V17.B16
	VADD    V16.B16, V6.B16, V6.B16
	VADD    V17.B16, V7.B16, V7.B16
	VUADDW  V6.B8, V0.H8, V0.H8
	VUADDW2 V6.B16, V1.H8, V1.H8
	VUADDW  V7.B8, V2.H8, V2.H8
	VUADDW2 V7.B16, V3.H8, V3.H8
	SUBS    $32, R2
	BGT     next

	VST1 [V0.H8, V1.H8, V2.H8, V3.H8], (R3)
	RET
