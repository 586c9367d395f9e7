package tty

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"unicode"
	"unicode/utf8"
)

// Escape replaces control characters, bidirectional controls and invalid UTF-8 with escapes such as \x1b and \u202e.
// Tabs and line endings (LF and CRLF) stay. JSON keeps its meaning, because the characters that it may contain
// unescaped get the \u form.
func Escape(text string) string {
	escaped, _ := appendEscaped(nil, []byte(text), false)
	return string(escaped)
}

// appendEscaped is Escape for a part of a stream. If more may follow, rest is the end of text that can't be judged yet.
func appendEscaped(dst, text []byte, more bool) (escaped, rest []byte) {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		switch {
		case r >= ' ' && r <= '~', r == '\n', r == '\t', r == '\r' && len(text) > 1 && text[1] == '\n':
			dst = append(dst, text[0])
		case more && (!utf8.FullRune(text) || r == '\r' && len(text) == 1):
			return dst, text
		case r == '\r':
			dst = append(dst, `\r`...)
		case r < ' ', r == utf8.RuneError && size == 1:
			dst = fmt.Appendf(dst, `\x%02x`, text[0])
		case unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp):
			dst = fmt.Appendf(dst, `\u%04x`, r)
		default:
			dst = append(dst, text[:size]...)
		}
		text = text[size:]
	}
	return dst, nil
}

var hasEscaped atomic.Bool

// HasEscaped reports whether this process has replaced a character in its output to a terminal.
func HasEscaped() bool { return hasEscaped.Load() }

// escaper applies Escape to a stream. The result doesn't depend on how the stream is divided into writes.
type escaper struct {
	to io.Writer

	mu   sync.Mutex
	held string // It has fewer than utf8.UTFMax bytes.
}

func (e *escaper) Write(p []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	text := p
	if e.held != "" {
		text = append([]byte(e.held), p...)
	}
	escaped, rest := appendEscaped(make([]byte, 0, len(text)), text, true)
	e.held = string(rest)
	if len(escaped)+len(rest) != len(text) {
		hasEscaped.Store(true)
	}
	if _, err := e.to.Write(escaped); err != nil {
		return 0, err
	}
	return len(p), nil
}

// control ends the text so far, and writes s unchanged.
func (e *escaper) control(s Sequence) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	text := Escape(e.held) + string(s)
	if text == "" {
		return nil
	}
	e.held = ""
	_, err := io.WriteString(e.to, text)
	return err
}
