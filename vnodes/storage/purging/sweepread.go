package purging

import (
	"bytes"
	"errors"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
)

// sweepRead is hit after a sweep has read the keys that it rewrites, and before it keeps writers out.
var sweepRead = fault.New("storage/sweep-read")

// lockDoomed takes all stripes, and returns the values that the doomed keys have then. It reads before it locks.
// A key that holds nothing has the value nil.
func (s *sweep) lockDoomed() (values [][]byte, unlock func(), err error) {
	for {
		if values, unlock, err = s.tryLockDoomed(); !errors.Is(err, stripes.ErrWatchInvalid) {
			return values, unlock, err
		}
	}
}

func (s *sweep) tryLockDoomed() ([][]byte, func(), error) {
	watches := make([]*stripes.Watch, len(s.doomed))
	for i := range watches {
		watches[i] = s.e.Stripes.Watch(s.doomed[i].key)
		defer watches[i].End()
	}
	values, err := s.readDoomed()
	if err != nil {
		return nil, nil, err
	}
	unlock := s.e.Stripes.LockAll()
	for i, watch := range watches {
		if !watch.Valid() {
			err = stripes.ErrWatchInvalid
		} else if operands := watch.Take(); len(operands) > 0 {
			if len(values[i]) > 0 {
				operands = append(operands, values[i])
			}
			values[i], err = watch.Merge(operands)
		}
		if err != nil {
			unlock()
			return nil, nil, err
		}
	}
	return values, unlock, nil
}

func (s *sweep) readDoomed() (values [][]byte, err error) {
	unlock := s.e.Stripes.LockAll() // As in open, no flush may hide a row.
	cur, err := s.e.OpenCursor(s.t, nil, nil, false)
	unlock()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, cur.Close()) }() // which has the error of any seek
	values = make([][]byte, len(s.doomed))
	for i, d := range s.doomed {
		if cur.SeekPrefixGE(d.key) && bytes.Equal(cur.Key(), d.key) {
			value, err := cur.Value()
			if err != nil {
				return nil, err
			}
			values[i] = append([]byte{}, value...)
		}
	}
	return values, sweepRead.Hit()
}
