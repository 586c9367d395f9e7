package udf

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/dop251/goja"
	"github.com/dop251/goja/parser"
)

const (
	// workerName is the name under which the program is a worker and nothing else.
	workerName = "nodedb-functions"
	// exitMemory is the status with which a worker ends beyond MaxMemory. During a call it looks every lookEvery.
	exitMemory = 3
	lookEvery  = 2 * time.Millisecond
	// maxCompiled bounds the functions that a worker keeps.
	maxCompiled = 64
)

// Here and not in main, so that it holds for every program that has a node inside.
func init() {
	if len(os.Args) == 1 && os.Args[0] == workerName {
		go func() { // init is tied to a thread, which makes each wait dear
			serve(os.Stdin, os.Stdout)
			os.Exit(0)
		}()
		select {}
	}
}

func serve(from io.Reader, to io.Writer) {
	debug.SetMemoryLimit(MaxMemory / 2) // garbage is collected before it counts
	in, out, known := json.NewDecoder(from), json.NewEncoder(to), compiled{}
	for {
		var q request
		if in.Decode(&q) != nil {
			return
		}
		var done atomic.Bool
		guard := time.AfterFunc(lookEvery, func() { watch(&done) })
		value, err := known.run(&q)
		done.Store(true)
		guard.Stop()
		checkMemory() // of many short calls, too
		r := reply{Value: value}
		if err != nil {
			r.Failure = fmt.Sprintf("%.1000s", err)
		}
		if out.Encode(r) != nil {
			return
		}
	}
}

// watch looks at the memory until a call is done, and ends one that has outlived its node.
func watch(done *atomic.Bool) {
	for begun := time.Now(); !done.Load(); time.Sleep(lookEvery) {
		if checkMemory(); time.Since(begun) > maxStart {
			os.Exit(1)
		}
	}
}

func checkMemory() {
	used := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	if metrics.Read(used); used[0].Value.Uint64()+used[1].Value.Uint64() > MaxMemory {
		os.Exit(exitMemory)
	}
}

// wrapper makes a function of names and a body that takes and gives JSON. No integer is rounded unseen: beyond 2^53 it comes as a BigInt, and a Number of that size goes
// with an exponent, which only types with fractions take.
const wrapper = `(names, body) => {
	const f = new Function(...names, '"use strict";' + body)
	const exact = (_, v) =>
		typeof v == 'bigint' ? String(v) :
		typeof v == 'number' && !(Math.abs(v) <= Number.MAX_SAFE_INTEGER) ? v.toExponential() :
		v instanceof Set ? [...v] : v instanceof Map ? Object.fromEntries(v) : v
	return (...values) => JSON.stringify(f(...values), exact) ?? 'null'
}`

// program is a function in a JavaScript world of its own.
type program struct {
	vm   *goja.Runtime
	call goja.Callable
	maps *goja.Object // their prototype
}

// mapPrototype makes the prototype of maps. It has no names, or "constructor" would be a key of every map; only a body
// that calls hasOwnProperty gets that. Maps can still be turned into text.
const mapPrototype = `body => Object.create(null, {
	[Symbol.toPrimitive]: {value: () => '[object Object]'},
	...(/\.\s*hasOwnProperty\s*\(/.test(body) && {hasOwnProperty: {value: Object.prototype.hasOwnProperty, writable: true}}),
})`

// compiled are programs by name, arguments and body.
type compiled map[[3]string]*program

func compile(f *Function) (*program, error) {
	vm := goja.New()
	vm.SetMaxCallStackSize(maxDepth)
	vm.SetParserOptions(parser.WithDisableSourceMaps) // or a comment could name a file to read
	maps, err := apply(vm, mapPrototype, vm.ToValue(f.Body))
	if err != nil {
		return nil, err
	}
	v, err := apply(vm, wrapper, vm.ToValue(append([]string{}, f.Args...)), vm.ToValue(f.Body))
	call, _ := goja.AssertFunction(v)
	return &program{vm, call, maps.ToObject(vm)}, thrown(err)
}

// apply calls the function that a script evaluates to.
func apply(vm *goja.Runtime, script string, args ...goja.Value) (goja.Value, error) {
	v, err := vm.RunString(script)
	if err != nil {
		return nil, err
	}
	f, _ := goja.AssertFunction(v)
	return f(goja.Undefined(), args...)
}

// thrown is what a script threw, without the wrapper's lines.
func thrown(err error) error {
	if _, deep := errors.AsType[*goja.StackOverflowError](err); deep {
		return fmt.Errorf("the function's calls are nested deeper than %d levels", maxDepth)
	}
	if e, ok := errors.AsType[*goja.Exception](err); ok {
		return errors.New(cmp.Or(e.Value().String(), "the function threw an exception"))
	}
	return err
}

func (c compiled) run(q *request) (value []byte, err error) {
	key := [3]string{q.Function.Name, strings.Join(q.Function.Args, ","), q.Function.Body}
	p := c[key]
	if p == nil || q.Values == nil {
		if p, err = compile(q.Function); err != nil || q.Values == nil {
			return nil, err
		}
		if len(c) == maxCompiled {
			clear(c)
		}
		c[key] = p
	}
	args := make([]goja.Value, len(q.Values))
	for i, text := range q.Values {
		d := json.NewDecoder(bytes.NewReader(text))
		d.UseNumber()
		args[i] = p.value(d)
	}
	result, err := p.call(goja.Undefined(), args...)
	if err != nil {
		return nil, thrown(err)
	}
	if value = []byte(result.String()); len(value) > MaxResult {
		return nil, fmt.Errorf("the function's result has %d bytes, the limit is %d", len(value), MaxResult)
	}
	return value, nil
}

// value reads the next value of JSON that is known to be valid.
func (p *program) value(d *json.Decoder) goja.Value {
	token, _ := d.Token()
	switch t := token.(type) {
	case json.Number:
		if n, ok := new(big.Int).SetString(string(t), 10); ok && n.BitLen() > 53 {
			return p.vm.ToValue(n)
		}
		token, _ = t.Float64()
	case json.Delim:
		o := p.vm.NewArray()
		if t == '{' {
			o = p.vm.CreateObject(p.maps)
		}
		for i := 0; d.More(); i++ {
			name := strconv.Itoa(i)
			if t == '{' {
				name = p.value(d).String()
			}
			_ = o.DefineDataProperty(name, p.value(d), goja.FLAG_TRUE, goja.FLAG_TRUE, goja.FLAG_TRUE) // a new object takes any
		}
		_, _ = d.Token()
		return o
	}
	return p.vm.ToValue(token)
}
