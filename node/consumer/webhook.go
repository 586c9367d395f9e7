package consumer

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode"
)

const (
	// maxRetryAfter bounds the pause that a webhook can ask for.
	maxRetryAfter = 5 * time.Minute
	// maxAnswer bounds what is read of a response so that its connection can be used again, in bytes.
	maxAnswer = 64 << 10
)

// webhook posts each batch as a JSON array. Messages show only its host, since a path or a query often is a secret.
type webhook struct {
	SinkOptions
	url    *url.URL
	client *http.Client
	schema []byte // of the last event that the receiver has acknowledged
}

// busyError is a failure that asks for a pause.
type busyError struct {
	error
	wait time.Duration
}

func newWebhook(o SinkOptions) (NamedSink, error) {
	u, err := url.Parse(o.URL)
	switch {
	case err != nil || u.Hostname() == "":
		return nil, errors.New("the webhook's URL is invalid; expected https://HOST[:PORT]/PATH")
	case o.SASL != "" || o.MaxRecord != 0:
		return nil, errors.New("--sasl and --max-record-size apply only to Kafka")
	case o.Username == "" && strings.ContainsFunc(o.Secret, unicode.IsControl):
		return nil, errors.New("the webhook's token contains a line break or another control character")
	}
	return &webhook{SinkOptions: o, url: u, client: &http.Client{
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: o.TLS, IdleConnTimeout: time.Minute},
		// A redirect would turn the POST into a GET, whose success acknowledges nothing.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}, nil
}

func (w *webhook) String() string { return w.url.Scheme + "://" + w.url.Host }

// Name implements NamedSink.
func (w *webhook) Name() string {
	sum := sha256.Sum256([]byte(w.url.RequestURI()))
	return fmt.Sprintf("%s#%x", w, sum[:4])
}

// Close implements Sink.
func (w *webhook) Close() { w.client.CloseIdleConnections() }

// Send implements Sink.
func (w *webhook) Send(ctx context.Context, events []Event) error {
	status, header, err := w.post(ctx, events)
	if err != nil {
		return err
	}
	if status/100 == 2 {
		w.schema = events[len(events)-1].Schema
		return nil
	}
	err = fmt.Errorf("it responded with %d %s", status, http.StatusText(status))
	if status == http.StatusRequestEntityTooLarge {
		err = tooLargeError{err}
	}
	if !passes(status) {
		return permanent{fmt.Errorf("%w. Correct the URL, the login or the receiver, and run the command again to resume", err)}
	}
	return &busyError{err, min(retryAfter(header.Get("Retry-After")), maxRetryAfter)}
}

// retryAfter reads a number of seconds or a date. Anything else asks for no pause.
func retryAfter(value string) time.Duration {
	if at, err := http.ParseTime(value); err == nil {
		return time.Until(at).Round(time.Second)
	}
	seconds, _ := strconv.ParseUint(value, 10, 31)
	return time.Duration(seconds) * time.Second
}

func (w *webhook) post(ctx context.Context, events []Event) (status int, _ http.Header, _ error) {
	body, known := []byte{'['}, w.schema
	for i := range events {
		body, known = append(append(body, events[i].following(known)...), ','), events[i].Schema
	}
	body[len(body)-1] = ']'
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, w.URL, bytes.NewReader(body))
	if err != nil {
		return 0, nil, permanent{withoutURL(err)}
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("User-Agent", "nodedb")
	if w.Username != "" {
		request.SetBasicAuth(w.Username, w.Secret)
	} else if w.Secret != "" {
		request.Header.Set("Authorization", "Bearer "+w.Secret)
	}
	answer, err := w.client.Do(request)
	if err != nil {
		return 0, nil, untrusted(withoutURL(err))
	}
	_, _ = io.CopyN(io.Discard, answer.Body, maxAnswer) // the status is the acknowledgement
	_ = answer.Body.Close()
	return answer.StatusCode, answer.Header, nil
}

func withoutURL(err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err
	}
	return err
}
