package colcodec

// Part is the rows [From, To) of a section that is spliced, or of the fresh values that go into it.
type Part struct {
	From, To int32
	Fresh    bool
}
