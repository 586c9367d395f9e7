package lineproto

import (
	"bytes"
	"strings"
)

// Source is where the points of one of InfluxDB's export files come from. Comments between the points change it.
type Source struct{ Database, Policy string }

// Cut returns the points of a text of whole lines up to the next line that only export files have, and what follows that
// line. next is the source from there on.
func (s Source) Cut(text []byte) (points, rest []byte, next Source) {
	if !bytes.Contains(text, []byte("# CONTEXT-")) && !bytes.Contains(text, []byte("CREATE DATABASE ")) {
		return text, nil, s
	}
	var p Parser
	for p.Reset(text); ; {
		at, end := p.at, len(text)
		more := p.Next()
		if more {
			end = p.start
		}
		for line := range bytes.Lines(text[at:end]) {
			comment := strings.Trim(string(line), " \t\r\n"+byteOrderMark)
			if name, ok := strings.CutPrefix(comment, "# CONTEXT-DATABASE:"); ok {
				return text[:at], text[at+len(line):], Source{Database: strings.TrimSpace(name)}
			}
			if name, ok := strings.CutPrefix(comment, "# CONTEXT-RETENTION-POLICY:"); ok {
				return text[:at], text[at+len(line):], Source{s.Database, strings.TrimSpace(name)}
			}
			at += len(line)
		}
		if !more {
			return text, nil, s
		}
		if p.Err != nil && bytes.HasPrefix(p.Text(), []byte("CREATE DATABASE ")) { // a keyspace is created with its first point
			return text[:p.start], text[p.at:], s
		}
	}
}

// IsDefaultPolicy reports whether a retention policy is the one that a database has from its start.
func IsDefaultPolicy(name string) bool { return name == "" || name == "autogen" || name == "default" }
