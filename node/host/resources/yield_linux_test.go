package resources

import (
	"os"
	"runtime"
	"testing"
)

// With one core and a goroutine that never stops working, input is noticed after a few yields, not after Go's 10 ms.
func TestYieldLetsInputIn(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	arrived := make(chan struct{}, 1)
	go func() {
		defer close(arrived)
		for b := make([]byte, 1); ; arrived <- struct{}{} {
			if _, err := r.Read(b); err != nil {
				return
			}
		}
	}()
	const inputs = 100
	yields := 0
	for range inputs {
		if _, err := w.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		for ; len(arrived) == 0; yields++ {
			Yield(true)
		}
		<-arrived
	}
	if yields > 5*inputs {
		t.Errorf("%d inputs took %d yields", inputs, yields)
	}
	if err := w.Close(); err != nil {
		t.Error(err)
	}
	<-arrived
	if err := r.Close(); err != nil {
		t.Error(err)
	}
}
