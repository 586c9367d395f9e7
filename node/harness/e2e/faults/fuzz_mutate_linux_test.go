package faults

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	bin "encoding/binary"
	"io"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"
)

// mutator makes hostile inputs from sound ones.
type mutator struct {
	*rand.Rand
	statements []string
}

func oneOf[T any](m *mutator, of ...T) T { return of[m.IntN(len(of))] }

// size returns mostly small numbers, and now and then one up to 2^bits.
func (m *mutator) size(bits int) int { return 1 + m.IntN(1<<m.IntN(m.IntN(bits)+2)) }

var (
	statementTokens = regexp.MustCompile(`'[^']*'|\$?[\w.]+|::|[-<>=!|#@]+|\S`)

	extremeLiterals = []string{
		"0", "-1", "65535", "16000000", "2147483647", "-2147483648", "9223372036854775807", "1e2000000000", "1e-2000000000", "NaN",
		"Infinity", "null", "''", "'%'", "'(a*)*b'", "0x", "[]", "{}", "?", "$1", "*", "'294276-12-31'", "repeat('a', 16000000)",
		"(vector<vector<text, 65535>, 65535>) null", "(SELECT b FROM t)", "generate_series(1, 2000000000)",
	}

	// wrappers are applied to a token many times over. Most of them make their argument larger.
	wrappers = []string{
		"(@)", "[@]", "{@}", "(@, 1)", "-@", "NOT @", "@ * 1e1000", "@ || s", "to_json(@)", "from_json(@)", "mask_default(@)", "mask_hash(@)",
		"text_as_blob(@)", "CAST(@ AS text)", "@::varint", "nullif(@, 'a')", "repeat(@, 1000)", "replace(@, 'a', 'aaaaaaaa')",
		"lpad(@, 16000000, 'a')", "regexp_replace(@, '', 'aaaa', 'g')", "power(@, 1000)", "round(@, 2000000000)", "array_agg(@)",
		"concat(@, s, s)", "frozen<list<@>>", "(SELECT @)", "CASE WHEN true THEN @ END", "coalesce(@, s)", "t, @",
		"ARRAY[@]", "ROW(@, 1)", "jsonb_build_array(@)", "@::text::jsonb", "format('%9999s', @)", "quote_literal(@)", "CUBE (@)",
	}
)

// statement returns a statement of CQL or SQL with up to three changes to its tokens.
func (m *mutator) statement() string {
	tokens := statementTokens.FindAllString(oneOf(m, m.statements...), -1)
	for range m.IntN(4) {
		at := m.IntN(len(tokens))
		switch m.IntN(6) {
		case 0, 1:
			tokens[at] = oneOf(m, extremeLiterals...)
		case 2:
			before, after, _ := strings.Cut(oneOf(m, wrappers...), "@")
			depth := m.size(17)
			tokens[at] = strings.Repeat(before, depth) + tokens[at] + strings.Repeat(after, depth)
		case 3:
			part := strings.Join(tokens[at:min(at+1+m.IntN(4), len(tokens))], " ") + " "
			tokens[at] = strings.Repeat(part, min(m.size(22), 1+(17<<20)/len(part))) + tokens[at]
		case 4:
			tokens[at] = oneOf(m, statementTokens.FindAllString(oneOf(m, m.statements...), -1)...)
		default:
			other := statementTokens.FindAllString(oneOf(m, m.statements...), -1)
			tokens = append(tokens[:at:at], other[m.IntN(len(other)):]...)
		}
	}
	return strings.Join(tokens, " ")
}

// values returns bind values: numbers, collections that claim many elements, and noise.
func (m *mutator) values(count int) [][]byte {
	values := make([][]byte, count)
	for i := range values {
		values[i] = m.damage(oneOf(m, []byte("\x00\x00\x00\x01"), []byte("text"), []byte("\x7f\xff\xff\xff\x00\x00\x00\x01a"), make([]byte, 16)))
	}
	return values
}

// damage returns a copy with up to three changes to its bytes, or the bytes themselves.
func (m *mutator) damage(sound []byte) []byte {
	b := slices.Clone(sound)
	for range m.IntN(4) {
		if len(b) == 0 {
			break
		}
		at := m.IntN(len(b))
		if m.IntN(3) == 0 { // many formats keep their metadata at the end
			at = len(b) - 1 - m.IntN(min(len(b), 1500))
		}
		switch m.IntN(8) {
		case 0:
			b = b[:at]
		case 1:
			huge := oneOf[uint32](m, 1<<31-1, 1<<32-1, 1<<30, 1<<27, 1<<24)
			copy(b[at:], oneOf(m, bin.BigEndian.AppendUint32(nil, huge), bin.LittleEndian.AppendUint32(nil, huge), bin.AppendUvarint(nil, uint64(huge))))
		case 2:
			part := b[at:min(at+m.size(6), len(b))]
			b = slices.Insert(b, at, bytes.Repeat(part, min(m.size(24), (32<<20)/len(part)))...)
		case 3:
			b = slices.Insert(b, at, []byte(oneOf(m, `"`, `'`, ",", "\n", "[", `{"a":`, "\x00", "\xff\xfe", "99999999999", "e999999999"))...)
		default:
			b[at] ^= 1 << m.IntN(8)
		}
	}
	return b
}

// sometimesDamage leaves two inputs of three whole, so that they reach the layers behind the decoder.
func (m *mutator) sometimesDamage(sound []byte) []byte {
	if m.IntN(3) > 0 {
		return sound
	}
	return m.damage(sound)
}

// compressed damages a file and compresses it. Now and then the stream has many more members, which expand to 1 GiB.
func (m *mutator) compressed(file []byte, pack func([]byte) []byte) []byte {
	packed := pack(m.damage(file))
	if m.IntN(30) == 0 {
		filler := pack(bytes.Repeat([]byte(oneOf(m, "a", ",", "[", `"`, " ")), 1<<20))
		packed = append(packed, bytes.Repeat(filler, 1024)...)
	}
	return m.sometimesDamage(packed)
}

func packGzip(b []byte) []byte {
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed) // the level is valid, and a buffer takes every write
	_, _ = w.Write(b)
	_ = w.Close()
	return out.Bytes()
}

func packZstd(b []byte) []byte { return zstd.EncodeTo(nil, b) }

// workbook damages one member of a workbook, so that the archive's checksums still hold.
func (m *mutator) workbook(sound []byte) []byte {
	in, err := zip.NewReader(bytes.NewReader(sound), int64(len(sound)))
	if err != nil {
		panic(err)
	}
	var out bytes.Buffer
	w, chosen := zip.NewWriter(&out), oneOf(m, in.File...)
	for _, f := range in.File {
		if f != chosen {
			_ = w.Copy(f)
			continue
		}
		r, _ := f.Open()
		content, _ := io.ReadAll(r)
		member, _ := w.Create(f.Name)
		_, _ = member.Write(m.damage(content))
	}
	_ = w.Close()
	return m.sometimesDamage(out.Bytes())
}
