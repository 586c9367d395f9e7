package telemetry

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	maxResponse  = 64 << 10
	sendTimeout  = 5 * time.Second // of one attempt
	firstBackoff = time.Second
	maxBackoff   = 16 * time.Second
	retryFor     = time.Minute // after the first attempt; a batch that would be sent later is dropped
)

// partialSuccess is OTLP's ExportTracePartialSuccess. A message without rejected spans is a warning.
type partialSuccess struct {
	Rejected rejectedCount `json:"rejectedSpans"`
	Message  string        `json:"errorMessage"`
}

// rejectedCount is a 64-bit integer, which OTLP's JSON writes as a string or as a number.
type rejectedCount int64

// UnmarshalJSON implements json.Unmarshaler.
func (c *rejectedCount) UnmarshalJSON(text []byte) error {
	return json.Unmarshal(bytes.Trim(text, `"`), (*int64)(c))
}

// retryableError is a failure after which OTLP has the client send the same request again.
type retryableError struct {
	error
	after time.Duration // from Retry-After; 0 without it
}

// send posts a message, and retries as the OTLP specification says: after the statuses 429, 502, 503 and 504, and when
// there is no response. It waits as long as Retry-After requests, or else backs off exponentially with jitter. When the
// node stops, it does not retry. When it gives up on a batch, it still waits for Retry-After, up to retryFor, so that
// the next batch does not reach a collector that has asked for a pause.
func (e *Exporter) send(ctx context.Context, stopping <-chan struct{}, message object) (partialSuccess, error) {
	body, err := json.Marshal(message)
	if err != nil {
		return partialSuccess{}, err
	}
	giveUp := time.Now().Add(retryFor)
	for backoff := firstBackoff; ; backoff = min(2*backoff, maxBackoff) {
		partial, err := e.post(ctx, body)
		failure, retry := errors.AsType[retryableError](err)
		if !retry {
			return partial, err
		}
		wait := failure.after
		if wait <= 0 {
			wait = backoff/2 + rand.N(backoff)
		}
		late := wait > time.Until(giveUp)
		select {
		case <-stopping:
			return partial, err
		case <-time.After(min(wait, retryFor)):
		}
		if late {
			return partial, err
		}
		e.retries.Inc()
	}
}

// post makes one attempt.
func (e *Exporter) post(ctx context.Context, body []byte) (partialSuccess, error) {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, e.o.Endpoint, bytes.NewReader(body))
	if err != nil {
		return partialSuccess{}, err
	}
	for _, h := range e.o.Headers {
		name, value, _ := strings.Cut(h, "=")
		r.Header.Set(name, value)
	}
	r.Header.Set("Content-Type", "application/json")
	response, err := e.o.Client.Do(r)
	if err != nil {
		return partialSuccess{}, retryableError{error: err}
	}
	defer func() { _ = response.Body.Close() }()
	text, _ := io.ReadAll(io.LimitReader(response.Body, maxResponse)) // the status decides even if the body is cut short
	if response.StatusCode/100 == 2 {
		var decoded struct{ PartialSuccess partialSuccess }
		_ = json.Unmarshal(text, &decoded) // a body that is empty or not JSON reports no rejection
		return decoded.PartialSuccess, nil
	}
	err = fmt.Errorf("%s returned %s", r.URL.Redacted(), response.Status)
	switch response.StatusCode {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		err = retryableError{err, retryAfter(response.Header.Get("Retry-After"))}
	}
	return partialSuccess{}, err
}

// retryAfter parses the header's two forms, seconds and a date. It returns 0 for anything else.
func retryAfter(value string) time.Duration {
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if date, err := http.ParseTime(value); err == nil {
		return time.Until(date)
	}
	return 0
}
