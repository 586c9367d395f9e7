package s3

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	namespace = "http://s3.amazonaws.com/doc/2006-03-01/"
	// maxXML bounds a request's XML, in bytes. It has room for 10,000 parts, or for 1,000 keys that are all escaped.
	maxXML = 8 << 20
	// xmlCopies is the memory that parsing takes, as a multiple of the text. A tiny element may become a large struct.
	xmlCopies = 32
	// keepAliveAfter is when a long copy begins to send blanks, so that its client doesn't time out.
	keepAliveAfter = 10 * time.Second
)

// name is a key or a prefix. encoding/xml would replace the characters that XML 1.0 lacks, and so name another object.
// Like S3, this type writes them as character references; encoding-type=url avoids them.
//
// Most parsers refuse such references. So the results of a multipart upload, which have no encoding-type and only repeat
// the request's key, use a plain string.
type name string

// illegalInXML reports whether XML 1.0 lacks a character.
func illegalInXML(c rune) bool {
	return c < ' ' && c != '\t' && c != '\n' && c != '\r' || c == 0xFFFE || c == 0xFFFF
}

// legal replaces the characters that XML 1.0 lacks, as encoding/xml does.
func legal(text string) name {
	return name(strings.Map(func(c rune) rune {
		if illegalInXML(c) {
			return utf8.RuneError
		}
		return c
	}, text))
}

// MarshalXML implements xml.Marshaler.
func (n name) MarshalXML(e *xml.Encoder, start xml.StartElement) error {
	return e.EncodeElement(struct {
		Text []byte `xml:",innerxml"`
	}{n.append(nil)}, start)
}

func (n name) append(out []byte) []byte {
	for _, c := range n {
		if c < ' ' || c == '<' || c == '>' || c == '&' || illegalInXML(c) {
			out = fmt.Appendf(out, "&#x%X;", c)
		} else {
			out = utf8.AppendRune(out, c)
		}
	}
	return out
}

func appendElement(out []byte, tag string, text name) []byte {
	return appendEnd(text.append(append(append(append(out, '<'), tag...), '>')), tag)
}

func appendEnd(out []byte, tag string) []byte {
	return append(append(append(out, "</"...), tag...), '>')
}

func timestamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

func quoted(etag string) string { return `"` + etag + `"` }

// owner names a role.
type owner struct{ ID, DisplayName string }

// ownerOf returns the owner for a role, which is empty on a node without logins.
func ownerOf(role string) *owner {
	if role == "" {
		role = "anonymous"
	}
	return &owner{role, role}
}

// document gives a struct the name of a root element in S3's namespace.
type document struct {
	root    string
	content any
}

// MarshalXML implements xml.Marshaler.
func (d document) MarshalXML(e *xml.Encoder, _ xml.StartElement) error {
	return e.EncodeElement(d.content, xml.StartElement{Name: xml.Name{Space: namespace, Local: d.root}})
}

// reply sends a result.
func (r *request) reply(root string, content any) error {
	r.sendXML(http.StatusOK, document{root, content})
	return nil
}

func (r *request) sendXML(status int, v any) {
	body, err := xml.Marshal(v)
	if err != nil {
		panic(err) // the types are all ours
	}
	if r.response == unsent {
		body = append([]byte(xml.Header), body...)
		r.w.Header().Set("Content-Type", "application/xml")
		r.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		r.w.WriteHeader(status)
	}
	_, _ = r.write(body) // a client that has gone needs no answer
}

// sendStatus sends a response without a body.
func (r *request) sendStatus(status int) error {
	r.extendWrite()
	r.w.WriteHeader(status)
	return nil
}

// keepAlive sends the start of a response, or a blank. An error then has the status 200, which S3's clients expect of a copy.
func (r *request) keepAlive() error {
	text := " "
	if r.response == unsent {
		r.w.Header().Set("Content-Type", "application/xml")
		r.response, text = keptAlive, xml.Header
	}
	r.extendWrite()
	if _, err := io.WriteString(r.w, text); err != nil {
		return err
	}
	return r.control.Flush()
}

// readXML verifies and parses a request's body. It reports false if the body is empty.
func (r *request) readXML(b *body, into any) (found bool, _ error) {
	var text bytes.Buffer
	for {
		n, err := io.CopyN(&text, b, 16<<10)
		if text.Len() > maxXML {
			return false, errorf(messageTooLong, "the request's XML may have at most %d bytes", maxXML)
		}
		if err := r.charge(n * xmlCopies); err != nil {
			return false, err
		}
		if err == io.EOF {
			break
		}
		if err != nil {
			return false, err
		}
	}
	if text.Len() == 0 {
		return false, nil
	}
	if err := xml.Unmarshal(text.Bytes(), into); err != nil {
		return false, errorf(malformedXML, "the request's XML is malformed: %.200s", err)
	}
	return true, nil
}

// unknown collects the elements of a request that no field takes.
type unknown []struct{ XMLName xml.Name }

func (u unknown) refuse() error {
	if len(u) > 0 {
		return notImplementedf("the element %.80s", u[0].XMLName.Local)
	}
	return nil
}
