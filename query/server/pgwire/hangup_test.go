package pgwire

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestHangUpIsNoticedAfterEarlierMessages(t *testing.T) {
	for _, idle := range []time.Duration{watchAfter / 2, 2 * watchAfter} { // the first message's timer runs, or has ended
		synctest.Test(t, func(t *testing.T) {
			client, server := net.Pipe()
			if err := client.Close(); err != nil {
				t.Fatal(err)
			}
			s, gone := &watchedSocket{Conn: server}, make(chan error)
			s.watch(func(error) { t.Error("a message was cancelled after its end") })
			s.unwatch()
			<-time.After(idle)
			begun := time.Now()
			s.watch(func(err error) { gone <- err })
			defer s.unwatch()
			if err := <-gone; err == nil || time.Since(begun) != watchAfter {
				t.Errorf("noticed after %v, want %v", time.Since(begun), watchAfter)
			}
		})
	}
}

func TestShutdownHangsUpOnAClientThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, server := net.Pipe()
		begun := time.Now()
		go dismiss(server, nil)
		if _, err := server.Write([]byte("a row")); err == nil || time.Since(begun) != closeTimeout {
			t.Errorf("the write has ended after %v with %v", time.Since(begun), err)
		}
	})
}

func TestCancelEndsOnlyTheMessageAtHand(t *testing.T) {
	c := &conn{ctx: t.Context()}
	for range 2 {
		ctx := c.messageContext()
		if ctx.Err() != nil {
			t.Fatal("an earlier cancellation has ended the next message")
		}
		if c.interrupt(); ctx.Err() == nil {
			t.Fatal("the message was not cancelled")
		}
	}
}
