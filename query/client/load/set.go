package load

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/formats"
)

// OptionNames are those that Set takes: the command's flags, the parameters of an upload, and COPY's options have the same names and meaning.
var OptionNames = []string{"columns", "create", "database", "dates", "decimal", "delimiter", "dry-run", "encoding",
	"escape", "format", "header", "keep-spaces", "key", "last-line", "max-rejects", "names", "null", "overwrite", "quote",
	"resume", "sheet", "short-rows", "skip-nulls", "skip-unknown"}

// Set sets an option by its name from text.
func (o *Options) Set(name, value string) (err error) {
	switches := map[string]*bool{"create": &o.Create, "dry-run": &o.DryRun, "keep-spaces": &o.KeepSpaces, "overwrite": &o.Overwrite,
		"resume": &o.Resume, "skip-nulls": &o.SkipNulls, "skip-unknown": &o.SkipUnknown}
	if on := switches[name]; on != nil {
		*on, err = strconv.ParseBool(value)
		return err
	}
	switch name {
	case "columns":
		o.Columns = strings.Split(value, ",")
	case "database":
		o.Database = value
	case "dates":
		o.Dates, err = formats.ParseDates(value)
	case "decimal":
		if value != "." && value != "," {
			return fmt.Errorf("expected . or , but got %q", value)
		}
		o.Decimal = value[0]
	case "delimiter":
		if value == `\t` || value == "tab" {
			value = "\t"
		}
		if len(value) != 1 {
			return fmt.Errorf("expected one character, got %q", value)
		}
		o.Delimiter = value[0]
	case "encoding":
		o.Encoding = value
	case "escape":
		o.Escape = formats.Escape(strings.ToLower(value))
	case "format":
		o.Format = formats.Format(strings.ToLower(value))
	case "key":
		for column := range strings.SplitSeq(value, ",") {
			o.Key = append(o.Key, strings.TrimSpace(column))
		}
	case "max-rejects":
		o.MaxRejects, err = strconv.ParseInt(value, 10, 64)
	case "names":
		if value != "keep" && value != "snake" {
			return fmt.Errorf("expected keep or snake, got %q", value)
		}
		o.Snake = value == "snake"
	case "null":
		o.Null = &value
	case "sheet":
		o.Sheet = value
	default:
		return o.setLayout(name, value)
	}
	return err
}

// setLayout sets the options that say where the table is in a file, and how its rows are written.
func (o *Options) setLayout(name, value string) (err error) {
	switch name {
	case "header":
		return o.setHeader(value)
	case "last-line":
		if value == "end" {
			o.LastLine = formats.ToTheEnd
		} else if o.LastLine, err = strconv.ParseInt(value, 10, 64); err != nil || o.LastLine < 1 {
			return fmt.Errorf("expected a line number or end, got %q", value)
		}
	case "quote":
		if value != `"` && value != "'" {
			return fmt.Errorf(`expected " or ', got %q`, value)
		}
		o.Quote = value[0]
	case "short-rows":
		if value != "null" && value != "reject" {
			return fmt.Errorf("expected null or reject, got %q", value)
		}
		allowed := value == "null"
		o.ShortRows = &allowed
	default:
		return errors.New("unknown option")
	}
	return nil
}

// setHeader reads none, 3, or 3-4.
func (o *Options) setHeader(value string) error {
	if value == "none" {
		o.Header, o.HeaderLine, o.HeaderEnd = formats.HeaderNo, 0, 0
		return nil
	}
	first, last, several := strings.Cut(value, "-")
	if !several {
		last = first
	}
	line, errLine := strconv.ParseInt(first, 10, 64)
	end, errEnd := strconv.ParseInt(last, 10, 64)
	if errLine != nil || errEnd != nil || line < 1 || end < line {
		return fmt.Errorf("expected a line number, FIRST-LAST or none, got %q", value)
	}
	o.Header, o.HeaderLine, o.HeaderEnd = formats.HeaderYes, line, end
	return nil
}
