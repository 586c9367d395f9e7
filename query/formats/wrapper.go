package formats

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
)

// This file finds the rows in JSON as APIs return it: one object, with an array of objects in one member.

// An outline keeps at most maxOutlineNames names of each kind, each cut to maxOutlineName bytes.
const maxOutlineNames, maxOutlineName = 2048, 256

// outline collects the top level of the JSON object whose text is written to it, in bounded memory.
type outline struct {
	members  []string // the names of the object's members
	lists    []string // those that are arrays of objects
	inner    []string // the names in the first object of the first such array
	start    int64    // the offset after that array's opening bracket
	lines    int64    // the lines that end before start
	followed bool     // another value follows the object

	offset          int64
	depth           int
	last            byte // the last character outside strings that is not white space
	quoted, escaped bool
	inFirst         bool   // in the object that inner describes
	text            []byte // the last string
	member          string // the name of the current member
	newlines        int64
}

// Write implements io.Writer.
func (o *outline) Write(b []byte) (int, error) {
	for i := 0; i < len(b) && !o.followed; i++ {
		o.offset++
		switch c := b[i]; {
		case o.quoted:
			o.quoted, o.escaped = o.escaped || c != '"', !o.escaped && c == '\\'
			if len(o.text) < maxOutlineName {
				o.text = append(o.text, c)
			}
		case c == '\n':
			o.newlines++
		case c > ' ':
			o.followed = o.depth == 0 && o.last != 0
			o.token(c)
			o.last = c
		}
	}
	return len(b), nil
}

func (o *outline) token(c byte) {
	switch c {
	case '"':
		o.quoted, o.text = true, append(o.text[:0], c)
	case ':':
		if o.depth == 1 {
			o.member = o.name()
			o.members = appendName(o.members, o.member)
		} else if o.depth == 3 && o.inFirst {
			o.inner = appendName(o.inner, o.name())
		}
	case '[':
		if o.depth++; o.depth == 2 && o.lists == nil {
			o.start, o.lines = o.offset, o.newlines
		}
	case '{':
		if o.depth++; o.depth == 3 && o.last == '[' {
			o.inFirst, o.lists = o.lists == nil, appendName(o.lists, o.member)
		}
	case ']', '}':
		o.depth--
		o.inFirst = o.inFirst && o.depth >= 3
	}
}

func (o *outline) name() (name string) {
	if json.Unmarshal(o.text, &name) != nil {
		return string(o.text) // it was cut
	}
	return name
}

func appendName(names []string, name string) []string {
	if len(names) == maxOutlineNames {
		return names
	}
	return append(names, name)
}

// unwrap decides whether the object at the start of the file wraps the rows. If so, it sets wrapper, and the sample
// then begins at the first row. A pipe is judged by its sample, and checked again at its end.
func (f *File) unwrap() error {
	o := &outline{}
	_, _ = o.Write(f.sample) // it never fails
	complete := f.whole || o.followed
	if !complete {
		all, err := f.outlineOfAll()
		if err != nil {
			return err
		}
		if complete = all != nil; complete {
			o = all
		}
	}
	own := f.named(o.members)
	if o.followed || o.lists == nil || own > f.named(o.inner) || own == len(o.members) {
		return nil
	}
	if len(o.lists) > 1 {
		return fmt.Errorf("%w: it has several lists of objects, %s: save the list to load as a separate file",
			ErrDoubt, strings.Join(o.lists, " and "))
	}
	f.wrapper, f.lines = o, o.lines
	if !complete {
		f.rest, f.sample = io.TeeReader(f.rest, o), f.sample[o.start:]
		return nil
	}
	f.noteIgnoredMembers()
	return f.sampleFrom(o.start)
}

// outlineOfAll reads the file once more. It returns nil for an input that can be read only once.
func (f *File) outlineOfAll() (*outline, error) {
	again, done, err := f.Reopen()
	if again == nil {
		return nil, err
	}
	defer done()
	o := &outline{}
	return o, f.drain(io.TeeReader(io.MultiReader(bytes.NewReader(again.sample), again.rest), o), o)
}

// drain reads to the end of the text that an outline describes.
func (f *File) drain(r io.Reader, o *outline) error {
	for !o.followed && f.o.Context.Err() == nil {
		if _, err := io.CopyN(io.Discard, r, int64(SampleBytes)); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
	return context.Cause(f.o.Context)
}

// sampleFrom moves the sample to an offset in the text.
func (f *File) sampleFrom(offset int64) (err error) {
	if f.whole {
		f.sample = f.sample[offset:]
		return nil
	}
	f.rest = io.MultiReader(bytes.NewReader(f.sample), f.rest)
	if _, err = io.CopyN(io.Discard, f.rest, offset); err == nil {
		f.sample, err = io.ReadAll(io.LimitReader(f.rest, int64(SampleBytes)))
	}
	return err
}

// endWrapper reads what follows the rows, and returns io.EOF unless that has more rows or is missing.
func (f *File) endWrapper() error {
	switch err := f.drain(f.rest, f.wrapper); {
	case err != nil:
		return err
	case len(f.wrapper.lists) > 1:
		return fmt.Errorf("%w: another list of objects follows the first", ErrInput)
	case f.wrapper.followed:
		return fmt.Errorf("%w: more JSON follows the object that has the rows: load each object separately", ErrInput)
	case f.wrapper.depth > 0:
		return errUnclosed
	}
	f.noteIgnoredMembers()
	return io.EOF
}

func (f *File) noteIgnoredMembers() {
	list := f.wrapper.lists[0]
	others := slices.DeleteFunc(slices.Clone(f.wrapper.members), func(name string) bool { return name == list })
	if len(others) > 0 {
		f.note("the rows are the elements of %s, and the other members are ignored: %s; with --create, --format "+
			"ndjson reads each line as one row", clip(list), clip(strings.Join(others, ", ")))
	}
}
