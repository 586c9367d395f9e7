package bench

import (
	"encoding/binary"
	"fmt"
	"strings"
)

// Row n of the series table is the reading of host n % pointHosts at step n / pointHosts.
const (
	pointHosts   = 200
	pointGauges  = 10
	pointMillis  = 10_000 // of a step
	stepsAnHour  = 3_600_000 / pointMillis
	pointRows    = pointHosts * 2 * stepsAnHour
	pointsInSend = 200 // rows of a batch
)

// The statements of pointsTable beside insertRow.
const (
	oneHour = iota + 1
	lastPoints
	hourlyMeans
)

var pointsTable = &Table{
	Name: "points", Keys: []string{"host bigint", "at timestamp"}, more: (*op).addGauges,
	key: func(buf []byte, n int64) ([]byte, [maxKeys]int) {
		return pairKey(buf, n%pointHosts, seriesStart+n/pointHosts*pointMillis)
	},
	make: func(keyspace string) string {
		return fmt.Sprintf("CREATE TABLE %s.points (host bigint, at timestamp, %s, PRIMARY KEY (host, at)) "+
			"WITH CLUSTERING ORDER BY (at DESC) AND series = {'rollup': '1h'}", keyspace, gaugeList(" bigint"))
	},
	fixed: []string{
		insertRow:   "INSERT INTO %s (host, at, " + gaugeList("") + ") VALUES (?, ?" + strings.Repeat(", ?", pointGauges) + ")",
		oneHour:     "SELECT max(f0) FROM %s WHERE host = ? AND at >= ? AND at < ?",
		lastPoints:  "SELECT host, f0 FROM %s PER PARTITION LIMIT 1",
		hourlyMeans: "SELECT count(*), host, time_bucket('1h', at), avg(f0) FROM %s p GROUP BY 2, 3",
	},
}

func gaugeList(suffix string) string {
	names := make([]string, pointGauges)
	for i := range names {
		names[i] = fmt.Sprint("f", i, suffix)
	}
	return strings.Join(names, ", ")
}

// gauge is a value of row n. It drifts slowly, with some noise.
func gauge(n, field int64) int64 {
	return (n/pointHosts/4 + 7*(n%pointHosts) + 13*field + int64(mix(uint64(n*pointGauges+field))%3)) % 101
}

func (o *op) addGauges(n int64) {
	for field := range int64(pointGauges) {
		o.addBigint(gauge(n, field))
	}
}

func (o *op) addBigint(n int64) {
	at := len(o.buf)
	o.buf = binary.BigEndian.AppendUint64(o.buf, uint64(n))
	o.call.values = append(o.call.values, o.buf[at:])
}

// The kinds of operation on it.
var (
	sendPoints = &kind{"batch of points", func(o *op) { o.many(pointsInSend, false) }, nothing}

	findHour = &kind{"one host for an hour", func(o *op) {
		o.call.statement = oneHour
		o.addKey(o.draw(), 2)
		o.addBigint(seriesStart + (o.row/pointHosts+stepsAnHour)*pointMillis)
	}, func(o *op, a answer) (bool, error) {
		want := int64(0)
		for n := o.row; n < min(o.w.run.rows, o.row+stepsAnHour*pointHosts); n += pointHosts {
			want = max(want, gauge(n, 0))
		}
		return false, total(a, want, func(row [][]byte) int64 { return numberOf(row[0]) })
	}}

	findLast = &kind{"last points", func(o *op) { o.call.statement = lastPoints }, func(o *op, a answer) (bool, error) {
		want := int64(0)
		for n := max(0, o.w.run.rows-pointHosts); n < o.w.run.rows; n++ {
			want += (1 + n%pointHosts) * gauge(n, 0)
		}
		return false, total(a, want, func(row [][]byte) int64 { return (1 + numberOf(row[0])) * numberOf(row[1]) })
	}}

	findMeans = &kind{"hourly means", func(o *op) { o.call.statement = hourlyMeans }, func(o *op, a answer) (bool, error) {
		return false, total(a, o.w.run.rows, func(row [][]byte) int64 { return numberOf(row[0]) })
	}}
)

// total checks the sum of a number over an answer's rows.
func total(a answer, want int64, of func(row [][]byte) int64) error {
	got := int64(0)
	for a.Next() {
		got += of(a.Row())
	}
	if err := a.Err(); err != nil || got == want {
		return err
	}
	return fmt.Errorf("%w: the rows add up to %d instead of %d", ErrWrong, got, want)
}
