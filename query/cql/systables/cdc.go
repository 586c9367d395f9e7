package systables

import (
	"encoding/binary"
	"math"
	"strconv"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// cdcGeneration is the start of the only generation of CDC streams, 2020-01-01, in milliseconds. Streams are fixed
// slices of the ring, so no change of the topology needs another one.
const cdcGeneration = 1577836800000

func cdcGenerationRows(e *emitter) error {
	return e.row(fields{"key": text("timestamps"), "time": bigint(cdcGeneration)})
}

func cdcStreamRows(e *emitter) (err error) {
	for i := 0; i < plan.CDCStreams && err == nil; i++ {
		last := int64(math.MaxInt64) - int64(uint64(plan.CDCStreams-1-i)*(1<<64/plan.CDCStreams))
		streams := appendElement(integer(1), plan.CDCStream(i))
		err = e.row(fields{"time": bigint(cdcGeneration), "range_end": bigint(last), "streams": streams})
	}
	return err
}

// eachCDCTable goes through the CDC tables of the tables that have a change log.
func (e *emitter) eachCDCTable(f func(t *schema.Table) error) error {
	return e.each(func(k *schema.Keyspace) error {
		for base := range k.Tables.Having(schema.WithLog) {
			if t := plan.CDCTable(k, base); t != nil {
				if err := f(t); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// cdcExtension is a log's options in the form of ScyllaDB's schema extension. Consumers start no earlier than its ttl.
//
//	| pairs u32 | for each key and each value: length u32, text |      (little-endian)
func cdcExtension(l *schema.ChangeLog) string {
	texts := []string{"delta", "full", "enabled", "true", "postimage", "false", "preimage", "false", "ttl", strconv.FormatInt(l.TTL, 10)}
	out := binary.LittleEndian.AppendUint32(nil, uint32(len(texts)/2))
	for _, s := range texts {
		out = append(binary.LittleEndian.AppendUint32(out, uint32(len(s))), s...)
	}
	return string(out)
}
