package direct

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// useHugePages asks the kernel to back the whole pages of b with huge pages. It is advice, so a refusal is ignored.
func useHugePages(b []byte) {
	page, size := uintptr(os.Getpagesize()), uintptr(len(b))
	skip := -uintptr(unsafe.Pointer(unsafe.SliceData(b))) % page
	if size >= skip+page {
		_ = unix.Madvise(b[skip:][:(size-skip)/page*page], unix.MADV_HUGEPAGE)
	}
}
