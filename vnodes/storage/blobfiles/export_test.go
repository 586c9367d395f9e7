package blobfiles

import "sync/atomic"

// This file shows the tests, which need a whole engine and so lie outside the package, what they look into.

const (
	MaxBlobDepth = maxBlobDepth
	ReclaimPause = reclaimPause
	SurveyPause  = surveyPause
)

var LargeOf = largeOf

func (x *blobRewriter) Rewritten() *atomic.Uint64 { return &x.rewritten }
func (x *Blobs) Relocated() *atomic.Uint64        { return &x.relocated }
func (x *Blobs) Rewriter() *blobRewriter          { return &x.rewriter }
func (x *largeWrites) Credit() *readCredit        { return &x.credit }
func (x *readCredit) Bytes() *atomic.Int64        { return &x.bytes }
