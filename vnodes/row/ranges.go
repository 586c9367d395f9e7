package row

import (
	"bytes"
	"slices"
)

// normalised reports whether ranges are what normalise gives.
func normalised(ranges []RangeDeletion, deletion int64) bool {
	for i := range ranges {
		r := &ranges[i]
		if r.Timestamp <= deletion || !r.reaches(r.Start) {
			return false
		}
		if i == 0 {
			continue
		}
		before := &ranges[i-1]
		if before.End == nil {
			return false
		}
		order := bytes.Compare(before.End, r.Start)
		if order > 0 || (order == 0 && before.Timestamp == r.Timestamp) {
			return false
		}
	}
	return true
}

// normalise turns any range deletions into ascending, disjoint ones: the newest timestamp wins in each piece, pieces at or below
// deletion are dropped, and neighbours of one timestamp that touch are joined. It may change ranges.
// It takes O(n log n), and O(n) for a few additions to a normalised list.
func normalise(ranges []RangeDeletion, deletion int64) []RangeDeletion {
	ranges = slices.DeleteFunc(ranges, func(r RangeDeletion) bool {
		return r.Timestamp <= deletion || !r.reaches(r.Start)
	})
	return mergeSort(ranges)
}

// mergeSort normalises range deletions of which none is empty. It divides them only where they are out of order, so
// that long runs are copied as rarely as possible.
func mergeSort(ranges []RangeDeletion) []RangeDeletion {
	if normalised(ranges, NoDeletion) {
		return ranges
	}
	half := len(ranges) / 2
	for step := 1; half < 1 || half >= len(ranges) || normalised(ranges[half-1:half+1], NoDeletion); step++ {
		if step%2 == 1 { // the search alternates around the middle
			half += step
		} else {
			half -= step
		}
	}
	return MergeRanges(mergeSort(ranges[:half]), mergeSort(ranges[half:]))
}

// MergeRanges merges two normalised lists of range deletions in one pass. It may change the elements of both.
func MergeRanges(a, b []RangeDeletion) []RangeDeletion {
	merged := make([]RangeDeletion, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		order := bytes.Compare(a[0].Start, b[0].Start)
		if order > 0 || order == 0 && b[0].End != nil && a[0].reaches(b[0].End) {
			a, b = b, a // a starts first, or else it ends first
		}
		piece := a[0]
		switch {
		case !piece.reaches(b[0].Start):
			a = a[1:]
		case order != 0:
			piece.End, a[0].Start = b[0].Start, b[0].Start
		default:
			piece.Timestamp, a = max(piece.Timestamp, b[0].Timestamp), a[1:]
			if b[0].Start = piece.End; bytes.Equal(piece.End, b[0].End) {
				b = b[1:]
			}
		}
		merged = appendPiece(merged, piece)
	}
	if len(a) == 0 {
		a = b
	}
	for _, piece := range a {
		merged = appendPiece(merged, piece)
	}
	return merged
}

// OnlyRanges reports whether an encoded header has range deletions and nothing else.
func OnlyRanges(header []byte) bool { return len(header) > 1 && header[1] == headerRanges }

// appendPiece adds a piece, or extends the last one when it touches it and has its timestamp.
func appendPiece(pieces []RangeDeletion, piece RangeDeletion) []RangeDeletion {
	if len(pieces) > 0 {
		last := &pieces[len(pieces)-1]
		if last.Timestamp == piece.Timestamp && last.End != nil && bytes.Equal(last.End, piece.Start) {
			last.End = piece.End
			return pieces
		}
	}
	return append(pieces, piece)
}
