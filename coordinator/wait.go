package coordinator

import "context"

// ReadAndWait reads one page with Coordinator.Read, or a function like it, and blocks until the answer.
func ReadAndWait(ctx context.Context, read func(context.Context, *ReadRequest, func([]byte, error)),
	r *ReadRequest) (page []byte, err error) {
	done := make(chan struct{})
	read(ctx, r, func(got []byte, failed error) {
		page, err = got, failed
		close(done)
	})
	<-done
	return page, err
}

// WriteAndWait writes with Coordinator.Write, or a function like it, and blocks until the answer.
func WriteAndWait(ctx context.Context, write func(context.Context, *WriteRequest, func(error)), r *WriteRequest) error {
	done := make(chan error, 1)
	write(ctx, r, func(err error) { done <- err })
	return <-done
}
