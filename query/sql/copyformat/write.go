package copyformat

import (
	"bytes"
	"encoding/binary"
	"strings"
)

// The binary format, big-endian:
//
//	file  | signature 11 | flags u32 | extension length u32 | extension | row … | -1 i16 |
//	row   | fields i16 | for each field: length i32, -1 for NULL | bytes |
const signature = "PGCOPY\n\xff\r\n\x00"

// In the text format, a backslash and a letter of escapeLetters stand for the same place of controls.
const (
	controls      = "\b\f\n\r\t\v"
	escapeLetters = "bfnrtv"
)

// AppendHeader appends what precedes the first row, which may be nothing.
func (o *Options) AppendHeader(dst []byte) []byte {
	if o.Binary {
		return append(append(dst, signature...), make([]byte, 8)...)
	}
	if !o.header {
		return dst
	}
	names := make([][]byte, len(o.Columns))
	for i, name := range o.Columns {
		names[i] = []byte(name)
	}
	return o.appendLine(dst, names, false)
}

// AppendTrailer appends what follows the last row, which may be nothing.
func (o *Options) AppendTrailer(dst []byte) []byte {
	if o.Binary {
		return append(dst, 0xff, 0xff)
	}
	return dst
}

// AppendRow appends a row. A nil field is NULL.
func (o *Options) AppendRow(dst []byte, fields [][]byte) []byte {
	if !o.Binary {
		return o.appendLine(dst, fields, true)
	}
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(fields)))
	for _, f := range fields {
		if f == nil {
			dst = append(dst, 0xff, 0xff, 0xff, 0xff)
		} else {
			dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(f))), f...)
		}
	}
	return dst
}

func (o *Options) appendLine(dst []byte, fields [][]byte, isRow bool) []byte {
	for i, f := range fields {
		if i > 0 {
			dst = append(dst, o.delimiter)
		}
		switch {
		case f == nil:
			dst = append(dst, o.null...)
		case !o.csv:
			dst = o.appendEscaped(dst, f)
		case isRow && o.forceQuote[i] || o.needsQuotes(f):
			dst = o.appendQuoted(dst, f)
		default:
			dst = append(dst, f...)
		}
	}
	return append(dst, '\n')
}

func (o *Options) appendEscaped(dst, field []byte) []byte {
	for _, c := range field {
		switch {
		case c < ' ' && strings.IndexByte(controls, c) >= 0:
			dst = append(dst, '\\', escapeLetters[strings.IndexByte(controls, c)])
		case c == '\\' || c == o.delimiter:
			dst = append(dst, '\\', c)
		default:
			dst = append(dst, c)
		}
	}
	return dst
}

func (o *Options) needsQuotes(field []byte) bool {
	return string(field) == o.null || len(o.Columns) == 1 && string(field) == endMarker ||
		bytes.IndexByte(field, o.delimiter) >= 0 || bytes.IndexByte(field, o.quote) >= 0 || bytes.ContainsAny(field, "\r\n")
}

func (o *Options) appendQuoted(dst, field []byte) []byte {
	dst = append(dst, o.quote)
	for _, c := range field {
		if c == o.quote || c == o.escape {
			dst = append(dst, o.escape)
		}
		dst = append(dst, c)
	}
	return append(dst, o.quote)
}
