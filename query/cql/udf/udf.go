// Package udf runs user-defined functions, which are written in JavaScript, with goja. A script has no access to files,
// the network or Go. But goja cannot limit memory or interrupt a slow built-in function, so calls run in child
// processes of this program, and a process that exceeds a limit is killed. The package imports nothing of nodedb. Start
// reading at Function.Call.
package udf

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"time"
)

// Limits of one call.
const (
	MaxTime   = 1500 * time.Millisecond
	MaxMemory = 256 << 20 // bytes, of its whole process
	MaxResult = 16 << 20  // bytes of JSON
	maxDepth  = 1000      // of calls inside it
)

const (
	// maxWorkers bounds the processes, and so the calls that run at a time. Others wait.
	maxWorkers = 4
	// maxStart is how long a process may take until it listens.
	maxStart = 10 * time.Second
)

// Why a call was ended.
var (
	ErrTime   = fmt.Errorf("the function ran for more than %s", MaxTime)
	ErrMemory = fmt.Errorf("the function used more than %d MiB of memory", MaxMemory>>20)
	ErrEnded  = errors.New("the request was cancelled or timed out")
)

// Function is the text of one. Those that differ in anything share no globals.
type Function struct {
	Name string
	Args []string
	Body string
}

// request and reply go through a worker's pipes, as JSON.
type request struct {
	Function *Function
	Values   []json.RawMessage // nil: it is only compiled
}

type reply struct {
	Value   json.RawMessage
	Failure string
}

// Check compiles the function.
func (f *Function) Check(ended <-chan struct{}) error {
	_, err := f.Call(ended, nil)
	return err
}

// Call runs the function, unless ended is closed first. Values and result are JSON.
func (f *Function) Call(ended <-chan struct{}, values []json.RawMessage) ([]byte, error) {
	select {
	case <-ended:
		return nil, ErrEnded
	case turns <- struct{}{}:
		defer func() { <-turns }()
	}
	w, err := takeWorker()
	if err != nil {
		return nil, fmt.Errorf("start a process for user-defined functions: %w", err)
	}
	r, err := w.ask(request{f, values}, MaxTime)
	if err != nil {
		return nil, err
	}
	idle <- w
	if r.Failure != "" {
		return nil, errors.New(r.Failure)
	}
	return r.Value, nil
}

// Who has one of the turns has a worker. The others' workers are idle.
var (
	turns = make(chan struct{}, maxWorkers)
	idle  = make(chan *worker, maxWorkers)
)

// worker is a process that runs one call at a time. It ends when its input does, so at the latest with this process.
type worker struct {
	cmd *exec.Cmd
	in  *json.Encoder
	out *json.Decoder
}

// BlockingPipes makes a call keep its thread while it waits for its worker. A simulation sets it, so that real time does not
// decide which goroutines run meanwhile.
var BlockingPipes bool

func takeWorker() (*worker, error) {
	select {
	case w := <-idle:
		return w, nil
	default:
	}
	self, err := os.Executable()
	if runtime.GOOS == "linux" {
		self = "/proc/self/exe" // also when an upgrade has replaced the file
	}
	cmd := &exec.Cmd{Path: self, Args: []string{workerName}, Env: []string{"TZ=UTC", "GOMAXPROCS=2"}}
	in, noInput := cmd.StdinPipe()
	out, noOutput := cmd.StdoutPipe()
	if err := cmp.Or(err, noInput, noOutput); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	if pipe, ok := out.(*os.File); ok && BlockingPipes {
		pipe.Fd() // puts it into blocking mode
	}
	w := &worker{cmd, json.NewEncoder(in), json.NewDecoder(out)}
	_, err = w.ask(request{Function: &Function{}}, maxStart)
	return w, err
}

// ask gives the worker's reply. After an error the worker is no more.
func (w *worker) ask(q request, limit time.Duration) (r reply, err error) {
	kill := func() { _ = w.cmd.Process.Kill() } // it may have ended by itself
	timer := time.AfterFunc(limit, kill)
	if err = w.in.Encode(q); err == nil {
		err = w.out.Decode(&r)
	}
	inTime := timer.Stop()
	if inTime && err == nil {
		return r, nil
	}
	kill()
	switch ended := w.cmd.Wait(); {
	case w.cmd.ProcessState.ExitCode() == exitMemory:
		return r, ErrMemory
	case !inTime:
		return r, ErrTime
	default:
		return r, fmt.Errorf("the function's process exited: %w", cmp.Or(ended, err))
	}
}
