package session

// Batches writes rows in as few requests as the cluster accepts, and finds the rows that it refuses.
type Batches[Row any] struct {
	// Write sends rows in one request, and returns once they are acknowledged.
	Write func(rows []Row) error
	// Refused reports whether an error of Write is about the rows, so that other rows may succeed.
	Refused func(error) bool
	// Reject gets each row that was refused alone.
	Reject func(row Row, why error)
}

// Send first tries all rows in one request. After a refusal, the next request has half as many rows, and after a
// success twice as many. Any other error ends it, and is returned with the rows that are neither written nor rejected.
func (b Batches[Row]) Send(rows []Row) (rest []Row, err error) {
	for step := len(rows); len(rows) > 0; {
		part := rows[:min(step, len(rows))]
		switch err := b.Write(part); {
		case err == nil:
			rows, step = rows[len(part):], 2*len(part)
		case !b.Refused(err):
			return rows, err
		case len(part) > 1:
			step = len(part) / 2
		default:
			b.Reject(part[0], err)
			rows, step = rows[1:], 1
		}
	}
	return nil, nil
}
