package storage

import (
	"context"

	"github.com/cockroachdb/pebble/v2"
)

// This file shows the tests, which need a whole engine and so lie outside the package, what they look into.

const (
	LimitBatch  = limitBatch
	LimitColumn = limitColumn
	LimitRows   = limitRows
	LimitTable  = limitTable
	LimitValue  = limitValue
)

type LimitBench = limitBench

var (
	LimitFragment        = limitFragment
	LimitKey             = limitKey
	MeasureLimitsForTest = measureLimits
	OpenLimits           = openLimits
	StopOf               = stopOf
)

func (e *Engine) Configure(p *pebble.Options) { e.configure(p) }
func (x *limitBench) E() *Engine              { return x.e }
func (l *limitBench) Fill() error             { return l.fill() }
func (x *limitBench) Raw() bool               { return x.raw }
func (l *limitBench) Read(ctx context.Context, n int64, buf []byte) ([]byte, error) {
	return l.read(ctx, n, buf)
}
func (l *limitBench) Scan(ctx context.Context, buf []byte) (rows int, err error) {
	return l.scan(ctx, buf)
}
func (l *limitBench) Write(done func(error)) { l.write(done) }
