package numformat

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// writer is a number that is being formatted. A place is a digit or the point of the template.
type writer struct {
	*Template
	out      []byte
	negative bool
	number   string // without its sign
	next     int    // in number
	place    int
	places   int // after which a trailing sign follows
	padding  int // places before the number begins
	relevant int // with FM, the last character of number that is shown; -1 if all are
	signed   bool
	begun    bool // the last place showed a digit
	ended    bool // the template asks for more digits than the number has
}

// Format formats a number that has been multiplied for Shift and rounded to at most Fraction digits. A number that is
// too long is shown as ###.
func (t *Template) Format(number string) (string, error) {
	w := &writer{Template: t, relevant: -1}
	w.number, w.negative = strings.CutPrefix(number, "-")
	whole, _, _ := strings.Cut(w.number, ".")
	if t.Roman {
		w.number = roman(number)
	} else if w.padding = max(0, t.Whole-len(whole)); len(whole) > t.Whole {
		w.number = strings.Repeat("#", t.Whole) + "." + strings.Repeat("#", t.Fraction)
	}
	w.signed = t.minus || !t.plus && !w.negative && t.fill && !t.anchored
	if t.fill && t.point && strings.Contains(w.number, ".") {
		w.relevant = len(strings.TrimRight(w.number, "0")) - 1
		w.relevant = max(w.relevant, min(len(w.number)-1, t.lastZero-w.padding))
	}
	w.places = t.Whole + t.Fraction - 1
	if !w.signed || w.padding > 0 {
		w.places++
	}
	if t.point {
		w.places++
	}
	for _, e := range t.elements {
		if w.ended {
			break
		}
		if err := w.element(e); err != nil {
			return "", err
		}
	}
	return string(w.out), nil
}

func (w *writer) write(s string) { w.out = append(w.out, s...) }

// blank writes a space, unless FM suppresses padding.
func (w *writer) blank() {
	if !w.fill {
		w.write(" ")
	}
}

func (w *writer) sign(negative, positive string) {
	if w.negative {
		positive = negative
	}
	if positive == " " {
		w.blank()
	} else {
		w.write(positive)
	}
}

func (w *writer) element(e element) error {
	switch e.pattern {
	case "":
		w.write(e.written)
	case "9", "0", ".", "D":
		if !w.Roman {
			w.digit(e.pattern == "0")
		}
	case ",", "G":
		if w.begun {
			w.write(",")
		} else {
			w.blank()
		}
	case "L":
		w.write(" ")
	case "MI":
		w.sign("-", " ")
	case "PL":
		w.sign(" ", "+")
	case "SG":
		w.sign("-", "+")
	case "RN":
		if !w.fill {
			w.write(strings.Repeat(" ", romanWidth-len(w.number)))
		}
		w.write(e.cased(w.number))
	case "TH":
		if w.Roman || w.negative || w.point || w.number[0] == '#' {
			break
		}
		last, err := strconv.Atoi(w.number[max(0, len(w.number)-2):])
		if err != nil {
			return sqlstate.Errorf(sqlstate.InvalidTextRepresentation, "%q is not a number", w.number)
		}
		w.write(e.cased(ordinal(last)))
	}
	return nil
}

func (e element) cased(upper string) string {
	if e.written != e.pattern {
		return strings.ToLower(upper)
	}
	return upper
}

// digit writes one place, and the sign where it belongs before or after that place.
func (w *writer) digit(zero bool) {
	zeroed := w.firstZero > 0 && w.place >= w.firstZero-1
	loneZero := w.firstZero == 0 && w.next == 0 && w.number[0] == '0' && w.Fraction > 0 // 0.5 is shown as .5
	onlyWhole := w.relevant >= 0 && w.number[w.relevant] == '.'
	if !w.signed && (w.place >= w.padding || zeroed) && (!loneZero || onlyWhole) {
		switch w.signed = true; {
		case w.anchored && w.trailing:
		case w.anchored:
			w.sign("-", "+")
		case w.brackets:
			w.sign("<", " ")
		default:
			w.sign("-", " ")
		}
	}
	switch w.begun = false; {
	case w.place >= w.padding:
		w.character(zero, loneZero, onlyWhole)
	case zeroed:
		w.write("0")
		w.begun = true
	default:
		w.blank()
	}
	if w.place++; w.place != w.places || w.next == w.relevant || w.ended {
		return
	}
	if w.brackets && w.signed {
		w.sign(">", " ")
	} else if w.anchored && w.trailing {
		w.sign("-", "+")
	}
}

func (w *writer) character(zero, loneZero, onlyWhole bool) {
	switch {
	case w.next == len(w.number):
		w.ended = w.relevant < 0 || zero
		return
	case w.number[w.next] == '.':
		w.write(".")
	case w.relevant >= 0 && w.next > w.relevant && !zero:
	case loneZero && onlyWhole:
		w.write("0")
	case loneZero:
		w.blank()
	default:
		w.out, w.begun = append(w.out, w.number[w.next]), true
	}
	w.next++
}

func ordinal(n int) string {
	if last := n % 10; last >= 1 && last <= 3 && n/10 != 1 {
		return [...]string{"ST", "ND", "RD"}[last-1]
	}
	return "TH"
}

const romanWidth = 15

func roman(number string) string {
	n, err := strconv.Atoi(number)
	if err != nil || n < 1 || n > 3999 {
		return strings.Repeat("#", romanWidth)
	}
	var out strings.Builder
	letters := strings.Fields("M CM D CD C XC L XL X IX V IV I")
	for i, value := range [...]int{1000, 900, 500, 400, 100, 90, 50, 40, 10, 9, 5, 4, 1} {
		out.WriteString(strings.Repeat(letters[i], n/value))
		n %= value
	}
	return out.String()
}

// FormatScientific formats a mantissa with Fraction digits, and its exponent.
func (t *Template) FormatScientific(mantissa string, exponent int) string {
	if mantissa[0] != '-' {
		mantissa = " " + mantissa
	}
	return fmt.Sprintf("%se%+03d", mantissa, exponent)
}

// ScientificOverflow is what EEEE shows for a number that is not finite.
func (t *Template) ScientificOverflow() string {
	return " " + strings.Repeat("#", t.Whole) + "." + strings.Repeat("#", t.Fraction+4)
}
