package jsontree

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
)

// number is digits × 10^exponent.
type number struct {
	negative bool
	digits   string
	exponent int
}

func readNumber(body string) (d number, ok bool) {
	exponent, size := binary.Varint([]byte(body[:min(len(body), 5)]))
	if size <= 0 {
		return d, false
	}
	d.exponent = int(exponent)
	d.digits, d.negative = strings.CutPrefix(body[size:], "-")
	return d, true
}

func (n Node) number() number {
	d, _ := readNumber(n.Body())
	return d
}

// NewNumber makes a number of text that is a valid JSON number.
func NewNumber(text string) (Node, error) {
	var d number
	var err error
	mantissa := text
	if at := strings.IndexAny(text, "eE"); at >= 0 {
		var exponent int64
		exponent, err = strconv.ParseInt(text[at+1:], 10, 28)
		mantissa, d.exponent = text[:at], int(exponent)
	}
	mantissa, d.negative = strings.CutPrefix(mantissa, "-")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	d.digits, d.exponent = whole+fraction, d.exponent-len(fraction)
	if d = d.canonical(); err != nil || !d.inRange() {
		return "", fmt.Errorf("%.40s is out of range: %w", text, ErrNumber)
	}
	return d.node(), nil
}

func (d number) inRange() bool {
	return d.exponent <= MaxExponent && -d.exponent-len(d.digits) <= MaxExponent
}

func (d number) canonical() number {
	d.digits = strings.TrimLeft(d.digits, "0")
	switch {
	case d.digits == "":
		return number{exponent: min(d.exponent, 0)}
	case d.exponent >= 0:
		return d.reduced()
	}
	return d
}

// reduced is the form that equal numbers share.
func (d number) reduced() number {
	digits := strings.TrimRight(d.digits, "0")
	if digits == "" {
		return number{}
	}
	return number{d.negative, digits, d.exponent + len(d.digits) - len(digits)}
}

func (d number) node() Node {
	d = d.canonical()
	body := binary.AppendVarint(make([]byte, 0, 32), int64(d.exponent))
	if d.negative {
		body = append(body, '-')
	}
	return Node(appendNode(nil, Number, string(append(body, d.digits...))))
}

func (d number) sign() int {
	switch {
	case d.digits == "":
		return 0
	case d.negative:
		return -1
	}
	return 1
}

func (d number) compare(o number) int {
	if d.sign() != o.sign() {
		return cmp.Compare(d.sign(), o.sign())
	}
	d, o = d.reduced(), o.reduced()
	return d.sign() * cmp.Or(cmp.Compare(len(d.digits)+d.exponent, len(o.digits)+o.exponent), strings.Compare(d.digits, o.digits))
}

func (d number) textBytes() int {
	size := max(1, len(d.digits)+d.exponent)
	if d.exponent < 0 {
		size += 1 - d.exponent
	}
	if d.negative {
		size++
	}
	return size
}

func (d number) appendText(dst []byte) []byte {
	if d.negative {
		dst = append(dst, '-')
	}
	switch whole := len(d.digits) + d.exponent; {
	case d.exponent >= 0:
		return append(append(dst, cmp.Or(d.digits, "0")...), strings.Repeat("0", d.exponent)...)
	case whole > 0:
		return append(append(append(dst, d.digits[:whole]...), '.'), d.digits[whole:]...)
	default:
		return append(append(append(dst, "0."...), strings.Repeat("0", -whole)...), d.digits...)
	}
}
