package shell

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// tuningOptions of cqlsh change no row. They are accepted and have no effect, because COPY tunes itself.
var tuningOptions = strings.Fields(`CHILDTIMEOUT CHUNKSIZE INGESTRATE MAXATTEMPTS MAXBACKOFFATTEMPTS MAXBATCHSIZE
	MAXINFLIGHTMESSAGES MAXPENDINGCHUNKS MAXREQUESTS MINBATCHSIZE NUMPROCESSES PAGETIMEOUT PREPAREDSTATEMENTS RATEFILE
	REPORTFREQUENCY REQUESTTIMEOUT`)

// fixedOptions of cqlsh are accepted with the one value that says what COPY does anyway.
var fixedOptions = map[string]string{
	"QUOTE": `"`, "THOUSANDSSEP": "", "BOOLSTYLE": "True,False", "MAXOUTPUTSIZE": "-1", "CONFIGFILE": "",
}

// allDigits is the precision from which cqlsh loses no digit of most numbers. COPY never rounds.
var allDigits = map[string]int{"FLOATPRECISION": 9, "DOUBLEPRECISION": 17}

// setOfCqlsh sets one of cqlsh's other options. It reports false if cqlsh has none of that name.
func (o *copyOptions) setOfCqlsh(name, value string) (known bool, err error) {
	if only, ok := fixedOptions[name]; ok {
		if !strings.EqualFold(value, only) {
			err = fmt.Errorf("only '%s' is supported", only)
		}
		return true, err
	}
	switch name {
	case "SKIPCOLS":
		for column := range strings.SplitSeq(value, ",") {
			if column = strings.TrimSpace(column); column != "" {
				o.skipColumns = append(o.skipColumns, column)
			}
		}
	case "DATETIMEFORMAT":
		o.times, err = parseTimeFormat(value)
	case "DECIMALSEP":
		err = o.files.Set("decimal", value)
	case "MAXPARSEERRORS", "MAXINSERTERRORS": // one count holds both kinds
		var most int64
		most, err = strconv.ParseInt(value, 10, 64)
		if most >= 0 && (o.files.MaxRejects == 0 || most < o.files.MaxRejects) {
			o.files.MaxRejects = max(most, 1)
		}
	case "BEGINTOKEN":
		o.beginToken, err = tokenText(value)
	case "ENDTOKEN":
		o.endToken, err = tokenText(value)
	case "FLOATPRECISION", "DOUBLEPRECISION":
		if digits, _ := strconv.Atoi(value); digits < allDigits[name] {
			err = errors.New("numbers are written with all their digits; leave the option out")
		}
	default:
		return slices.Contains(tuningOptions, name), nil
	}
	return true, err
}

func tokenText(value string) (string, error) {
	if value == "" {
		return "", nil
	}
	_, err := strconv.ParseInt(value, 10, 64)
	return value, err
}

// checkDirection refuses the options that would change the rows, but that this direction of COPY lacks.
func (c *copyPlan) checkDirection() error {
	o := &c.options
	switch {
	case c.from && o.maxRows >= 0:
		return errors.New("COPY FROM doesn't support MAXROWS: shorten the file, for example with head")
	case c.from && o.beginToken+o.endToken != "":
		return errors.New("BEGINTOKEN and ENDTOKEN are options of COPY TO")
	case !c.from && o.skipColumns != nil:
		return errors.New("SKIPCOLS is an option of COPY FROM: list the columns to write after the table's name")
	case !c.from && o.files.Decimal == ',':
		return errors.New("COPY TO writes numbers with a decimal point: leave DECIMALSEP out")
	}
	return nil
}

// tokenRestriction returns the WHERE clause for BEGINTOKEN and ENDTOKEN, or "" without them.
func (s *shell) tokenRestriction(ctx context.Context, c *copyPlan) (string, error) {
	if c.options.beginToken+c.options.endToken == "" {
		return "", nil
	}
	res, err := s.request(ctx, fmt.Sprintf("SELECT column_name, kind, position FROM system_schema.columns WHERE keyspace_name = %s AND table_name = %s",
		types.QuoteString(c.keyspace), types.QuoteString(c.name)), &wire.Params{Consistency: s.params().Consistency})
	if err != nil {
		return "", err
	}
	byPosition := map[int]string{}
	for res.Next() {
		if r := res.Row(); string(r[1]) == "partition_key" {
			byPosition[int(types.Int32(r[2]))] = string(r[0])
		}
	}
	if len(byPosition) == 0 {
		return "", errors.Join(res.Err(), fmt.Errorf("table %s does not exist", c.table))
	}
	var key, bounds []string
	for i := range len(byPosition) {
		key = append(key, byPosition[i])
	}
	if c.options.beginToken != "" {
		bounds = append(bounds, "token("+selectList(key)+") > "+c.options.beginToken)
	}
	if c.options.endToken != "" {
		bounds = append(bounds, "token("+selectList(key)+") <= "+c.options.endToken)
	}
	return " WHERE " + strings.Join(bounds, " AND "), res.Err()
}

// applyColumnOptions gives a load SKIPCOLS and DATETIMEFORMAT.
func (s *shell) applyColumnOptions(ctx context.Context, c *copyPlan, o *load.Options) error {
	skipped, format := c.options.skipColumns, c.options.times
	if skipped == nil && format == nil {
		return nil
	}
	res, err := s.request(ctx, "SELECT * FROM "+c.table+" LIMIT 1", s.params())
	if err != nil {
		return err
	}
	if format != nil {
		declared, err := s.sqlTypes(ctx, c)
		if err != nil {
			return err
		}
		o.Derive = format.reader(fileColumns(res.Columns, declared), c.options.null)
	}
	if skipped != nil && o.Columns == nil {
		if c.options.header != nil && *c.options.header {
			return errors.New("SKIPCOLS with HEADER requires the file's columns, in their order, after the table's name")
		}
		o.Columns = columnNames(res.Columns)
	}
	o.Columns = slices.Clone(o.Columns)
	for _, name := range skipped {
		i := slices.Index(o.Columns, name)
		if i < 0 {
			return fmt.Errorf("SKIPCOLS names %s, which is not one of the columns %s", name, strings.Join(o.Columns, ", "))
		}
		o.Columns[i] = "-"
	}
	return nil
}
