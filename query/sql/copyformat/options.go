// Package copyformat reads and writes the text, CSV and binary formats of PostgreSQL's COPY. It knows fields as bytes,
// and no types. It may import query/sql/syntax and query/postgres/sqlstate. Start reading at Options, then Reader.
package copyformat

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

// Options are a format with its settings, for certain columns. Immutable.
type Options struct {
	Binary  bool
	Columns []string

	csv                      bool
	header, matchHeader      bool
	delimiter, quote, escape byte
	null                     string
	// By column:
	forceQuote, forceNotNull, forceNull []bool
}

func invalid(format string, args ...any) error { return sqlstate.Errorf("22023", format, args...) }

func unsupported(format string, args ...any) error { return sqlstate.Errorf("0A000", format, args...) }

// NewOptions checks the options of COPY FROM (in) or COPY TO.
func NewOptions(list []syntax.CopyOption, columns []string, in bool) (*Options, error) {
	n := len(columns)
	o := &Options{
		Columns: columns, delimiter: '\t', quote: '"', null: `\N`,
		forceQuote: make([]bool, n), forceNotNull: make([]bool, n), forceNull: make([]bool, n),
	}
	seen := map[string]bool{}
	for _, option := range list {
		if seen[option.Name] {
			return nil, sqlstate.Errorf("42601", "conflicting or redundant COPY option %s", option.Name)
		}
		if seen[option.Name] = true; option.Name == "format" {
			if err := o.setFormat(option); err != nil {
				return nil, err
			}
		}
	}
	for _, option := range list {
		if err := o.set(option, in); err != nil {
			return nil, err
		}
	}
	if !seen["escape"] {
		o.escape = o.quote
	}
	return o, o.check()
}

func valueOf(option syntax.CopyOption) (string, error) {
	if option.Value == nil {
		return "", sqlstate.Errorf("42601", "COPY option %s requires a value", option.Name)
	}
	return *option.Value, nil
}

func (o *Options) setFormat(option syntax.CopyOption) error {
	name, err := valueOf(option)
	switch name = strings.ToLower(name); {
	case err != nil, name == "text":
	case name == "csv":
		o.csv, o.delimiter, o.null = true, ',', ""
	case name == "binary":
		o.Binary = true
	default:
		return invalid("COPY format %.40q is not recognized; use text, csv or binary", name)
	}
	return err
}

func (o *Options) set(option syntax.CopyOption, in bool) (err error) {
	name := option.Name
	switch forced := strings.HasPrefix(name, "force_"); {
	case o.Binary && (name == "delimiter" || name == "null"):
		return sqlstate.Errorf("42601", "cannot specify %s in BINARY mode", strings.ToUpper(name))
	case !o.csv && (forced || name == "quote" || name == "escape"):
		return unsupported("COPY option %s is available only in CSV mode", name)
	case forced && in && name == "force_quote":
		return unsupported("COPY option force_quote is available only with COPY TO")
	case forced && !in && name != "force_quote":
		return unsupported("COPY option %s is available only with COPY FROM", name)
	}
	switch name {
	case "format", "freeze": // FREEZE only tunes PostgreSQL's storage
	case "delimiter":
		o.delimiter, err = byteOf(option)
	case "quote":
		o.quote, err = byteOf(option)
	case "escape":
		o.escape, err = byteOf(option)
	case "null":
		o.null, err = valueOf(option)
	case "header":
		err = o.setHeader(option, in)
	case "encoding":
		err = checkEncoding(option)
	case "force_quote":
		err = o.mark(o.forceQuote, option)
	case "force_not_null":
		err = o.mark(o.forceNotNull, option)
	case "force_null":
		err = o.mark(o.forceNull, option)
	default:
		err = sqlstate.Errorf("42601", "COPY option %.40q is not recognized", name)
	}
	return err
}

func byteOf(option syntax.CopyOption) (byte, error) {
	value, err := valueOf(option)
	if err != nil {
		return 0, err
	}
	if len(value) != 1 {
		return 0, unsupported("COPY %s must be a single one-byte character", option.Name)
	}
	return value[0], nil
}

func checkEncoding(option syntax.CopyOption) error {
	name, err := valueOf(option)
	if err == nil && !slices.Contains([]string{"utf8", "utf-8", "utf_8", "unicode"}, strings.ToLower(name)) {
		return unsupported("COPY supports only the encoding UTF8; convert the file, or use nodedb load")
	}
	return err
}

func (o *Options) setHeader(option syntax.CopyOption, in bool) error {
	value := "true"
	if option.Value != nil {
		value = strings.ToLower(*option.Value)
	}
	switch value {
	case "true", "on", "1":
		o.header = true
	case "false", "off", "0":
	case "match":
		if o.header, o.matchHeader = true, true; !in {
			return unsupported("cannot use HEADER MATCH in COPY TO")
		}
	default:
		return sqlstate.Errorf("42601", "COPY option header requires a Boolean value or match")
	}
	if o.header && o.Binary {
		return unsupported("cannot specify HEADER in BINARY mode")
	}
	return nil
}

func (o *Options) mark(marked []bool, option syntax.CopyOption) error {
	if !option.All && option.Columns == nil {
		return invalid("COPY option %s requires a list of column names", option.Name)
	}
	for _, name := range option.Columns {
		if !slices.Contains(o.Columns, name) {
			return sqlstate.Errorf("42P10", "column %s of option %s is not among the columns of the COPY", name, option.Name)
		}
	}
	for i, name := range o.Columns {
		marked[i] = option.All || slices.Contains(option.Columns, name)
	}
	return nil
}

// check refuses settings with which a file could be read in two ways.
func (o *Options) check() error {
	switch d := o.delimiter; {
	case o.Binary:
	case d == '\n' || d == '\r' || strings.ContainsAny(o.null, "\r\n"):
		return invalid("the COPY delimiter and null string cannot contain a newline or carriage return")
	case !o.csv && (d == '\\' || d == '.' || 'a' <= d && d <= 'z' || '0' <= d && d <= '9'):
		return invalid("the COPY delimiter cannot be %q", d)
	case o.csv && d == o.quote:
		return invalid("the COPY delimiter and quote must be different")
	case strings.IndexByte(o.null, d) >= 0:
		return unsupported("the COPY delimiter must not appear in the null string")
	case o.csv && strings.IndexByte(o.null, o.quote) >= 0:
		return unsupported("the CSV quote character must not appear in the null string")
	}
	return nil
}
