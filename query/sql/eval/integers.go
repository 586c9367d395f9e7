package eval

// The kernels of + and - on integers compute all rows without a branch, and check once whether any overflowed.

func addIntVectors(out *Vector, args []*Vector) {
	if args[0].HasNulls() || args[1].HasNulls() {
		of2(AddInts)(out, args)
		return
	}
	sums := out.I
	left, right, overflows := args[0].I[:len(sums)], args[1].I[:len(sums)], int64(0)
	for i, a := range left {
		sum := a + right[i]
		sums[i], overflows = sum, overflows|(a^sum)&(right[i]^sum)
	}
	inRange(overflows >= 0)
}

func subtractIntVectors(out *Vector, args []*Vector) {
	if args[0].HasNulls() || args[1].HasNulls() {
		of2(subtractInts)(out, args)
		return
	}
	differences := out.I
	left, right, overflows := args[0].I[:len(differences)], args[1].I[:len(differences)], int64(0)
	for i, a := range left {
		difference := a - right[i]
		differences[i], overflows = difference, overflows|(a^difference)&(a^right[i])
	}
	inRange(overflows >= 0)
}
