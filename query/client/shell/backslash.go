package shell

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mattn/go-runewidth"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// backslash is a built-in command that begins with a backslash. Most have the names that psql uses.
type backslash struct {
	name, args, help string
	run              func(ctx context.Context, argument string) error // argument is the rest of the line
}

func (s *shell) backslashes() []backslash {
	describe := func(what string) func(context.Context, string) error {
		return func(ctx context.Context, _ string) error { return s.describe(ctx, "DESCRIBE "+what) }
	}
	list := func(kinds ...string) func(context.Context, string) error {
		return func(ctx context.Context, keyspace string) error {
			return s.listRelations(ctx, keyspace, false, kinds...)
		}
	}
	help := s.redirect.bypass(s.helpCommand)
	all := []backslash{
		{`\?`, "", "list these commands", func(ctx context.Context, _ string) error { return help(ctx, `HELP \`) }},
		{`\h`, "[TOPIC]", "explain a statement, as HELP does", func(ctx context.Context, topic string) error {
			return help(ctx, "HELP "+topic)
		}},
		{`\q`, "", "quit", func(context.Context, string) error { s.quit = true; return nil }},
		{`\c`, "[DATABASE]", "enter a database; nodedb has the keyspaces", s.connectCommand},
		{`\conninfo`, "", "show the node, the database and the role", s.connectionInfo},
		{`\d`, "[NAME]", "list tables with their kinds, or describe one", func(ctx context.Context, name string) error {
			if name == "" {
				return s.listRelations(ctx, "", false, kindTable, kindView, kindMaterialized)
			}
			return s.describeWithKind(ctx, name)
		}},
		{`\dt`, "[KEYSPACE]", "list tables", list(kindTable)},
		{`\dtS`, "[KEYSPACE]", "also list internal and system tables", func(ctx context.Context, keyspace string) error {
			return s.listRelations(ctx, keyspace, true, kindTable)
		}},
		{`\dv`, "[KEYSPACE]", "list views and materialized views", list(kindView, kindMaterialized)},
		{`\df`, "", "list user-defined functions", describe("FUNCTIONS")},
		{`\du`, "", "list roles", func(ctx context.Context, _ string) error { return s.statement(ctx, "LIST ROLES") }},
		{`\l`, "", "list keyspaces", describe("KEYSPACES")},
		{`\dn`, "", "the same", describe("KEYSPACES")},
		{`\x`, "[on|off|auto]", "show rows vertically; auto: if they are too wide", s.expandShortcut},
		{`\format`, "[NAME]", "show or change the output format", s.formatCommand},
		{`\timing`, "[on|off]", "show how long each statement takes", s.timingCommand},
		{`\language`, "[auto|sql]", "with sql: all statements have PostgreSQL's meaning", s.languageCommand},
	}
	if s.database == "" {
		return append(all, s.input.backslashes()...)
	}
	own := s.databaseBackslashes()
	return slices.Concat(slices.DeleteFunc(all, func(b backslash) bool {
		return b.name == `\df` || b.name == `\dtS` || slices.ContainsFunc(own, func(o backslash) bool { return o.name == b.name })
	}), own, s.input.backslashes())
}

// backslashAliases are psql's other names of commands.
var backslashAliases = map[string]string{
	`\connect`: `\c`, `\list`: `\l`, `\quit`: `\q`, `\help`: `\h`, `\dg`: `\du`, `\dm`: `\dv`, `\G`: `\gx`,
	`\d+`: `\d`, `\dt+`: `\dt`, `\dv+`: `\dv`, `\di+`: `\di`, `\ds+`: `\ds`, `\dn+`: `\dn`, `\du+`: `\du`, `\l+`: `\l`,
	`\include`: `\i`, `\include_relative`: `\ir`, `\out`: `\o`, `\edit`: `\e`, `\df+`: `\df`,
}

// errUsage stands for the usage line of the backslash command that returns it.
var errUsage = errors.New("usage")

// backslashCommand runs a built-in command, or one that the caller of Run added.
func (s *shell) backslashCommand(ctx context.Context, line string) error {
	words := strings.Fields(line)
	name := cmp.Or(backslashAliases[words[0]], words[0])
	if s.input.restrictKey != "" || name == `\restrict` || name == `\unrestrict` {
		return s.input.restrict(words)
	}
	if name == `\g` && len(words) > 1 {
		return errors.New(`\g accepts no argument: for a file, run \o FILE, then \g, then \o`)
	}
	if words[0] == `\G` && !s.input.buffer.unsent { // MySQL's users don't expect a second run
		return errors.New(`\G ends a statement in place of the semicolon: \gx runs the last statement again`)
	}
	for _, b := range s.backslashes() {
		if b.name != name {
			continue
		}
		if b.args == "" && len(words) > 1 {
			return fmt.Errorf("%s accepts no argument", b.name)
		}
		err := b.run(ctx, strings.TrimSpace(strings.TrimPrefix(line, words[0])))
		if err != nil && name == `\o` && !s.interactive {
			s.quit = true // the rest of the script may drop what the file was to save
		}
		if errors.Is(err, errUsage) {
			return fmt.Errorf("usage: %s %s; write an argument that has spaces in single quotes", b.name, b.args)
		}
		return err
	}
	i := slices.IndexFunc(s.o.Commands, func(c Command) bool { return c.Name == words[0] })
	if i < 0 {
		return unknownCommand(line)
	}
	c := s.o.Commands[i]
	_ = s.out.Flush() // output keeps its error
	err := c.Run(ctx, s.out, words[1:])
	_ = s.out.Flush()
	if c.Hosts != nil {
		s.hosts = c.Hosts()
	}
	return err
}

// expandShortcut is \x. Without an argument it switches between on and the default.
func (s *shell) expandShortcut(ctx context.Context, argument string) error {
	switch {
	case argument != "":
	case s.expand != expandOn:
		argument = expandOn
	case s.interactive:
		argument = expandAuto
	default:
		argument = expandOff
	}
	return s.expandCommand(ctx, "EXPAND "+argument)
}

// The values of EXPAND.
const (
	expandOff  = "OFF"
	expandOn   = "ON"
	expandAuto = "AUTO" // only in an interactive shell does it differ from OFF
)

func (s *shell) expandCommand(_ context.Context, line string) error {
	switch mode := strings.Join(arguments(line, 1), " "); mode {
	case "":
	case expandOn, expandOff, expandAuto:
		s.expand = mode
	default:
		return fmt.Errorf("invalid value %s: use ON, OFF or AUTO", mode)
	}
	if s.expand == expandAuto {
		return s.say("Expanded output is automatic: on for tables wider than the terminal.")
	}
	return s.say("Expanded output is %s.", strings.ToLower(s.expand))
}

func (s *shell) timingCommand(_ context.Context, argument string) error {
	if argument == "" {
		s.timing = !s.timing
	}
	return s.toggle("TIMING "+argument, "Timing", &s.timing)
}

func (s *shell) formatCommand(_ context.Context, name string) error {
	if name == "" {
		return s.say("Output format is %s.\nFormats: %s.", cmp.Or(s.format(), "table"), strings.Join(Formats, ", "))
	}
	name = strings.ToLower(name)
	if err := checkFormat(name); err != nil {
		return err
	}
	s.o.Format = name
	if s.expand == expandOn { // it would override the format
		s.expand = expandAuto
	}
	return s.say("Output format is %s.", name)
}

// The kinds of relation.
const (
	kindTable        = "table"
	kindView         = "view"
	kindMaterialized = "materialized view"
)

// relationQueries list the keyspace and name of each relation. The alias makes the query for views SQL.
var relationQueries = map[string]string{
	kindTable:        "SELECT keyspace_name, table_name FROM system_schema.tables",
	kindMaterialized: "SELECT keyspace_name, view_name FROM system_schema.views",
	kindView:         "SELECT table_schema, table_name FROM information_schema.tables t WHERE table_type = 'VIEW'",
}

// relations lists the relations of one kind.
func (s *shell) relations(ctx context.Context, kind string) ([]item, error) {
	_, rows, err := s.rows(ctx, relationQueries[kind])
	if refusal, ok := errors.AsType[*wire.Error](err); ok && kind == kindView && refusal.Code == wire.CodeSyntax {
		return nil, nil // a server without SQL has no views
	}
	items := make([]item, len(rows))
	for i, r := range rows {
		items[i] = item{string(r[0]), string(r[1])}
	}
	return items, err
}

// listRelations shows the relations of a keyspace: the named one, else the current one, else all but the system's.
// The name * also selects all of those. Only with internal set does it list the system's unasked, and the views of change logs.
func (s *shell) listRelations(ctx context.Context, keyspace string, internal bool, kinds ...string) error {
	if err := s.connected(ctx); err != nil {
		return err
	}
	if !strings.HasPrefix(keyspace, `"`) {
		keyspace = strings.ToLower(keyspace)
	}
	if keyspace = cmp.Or(unquoted(withKeyspaces(strings.TrimSuffix(keyspace, ".*"), 2)), s.keyspace); keyspace == "*" {
		keyspace = ""
	}
	var rows [][]string
	for _, kind := range kinds {
		items, err := s.relations(ctx, kind)
		if err != nil {
			return err
		}
		for _, it := range items {
			ofUser := !isSystemKeyspace(it.keyspace) && !schema.IsInternalKeyspace(it.keyspace)
			if it.keyspace == keyspace || keyspace == "" && (internal || ofUser) {
				rows = append(rows, []string{it.keyspace, it.name, kind})
			}
		}
	}
	if len(rows) == 0 && keyspace != "" {
		return s.say(`No %ss found in keyspace %s. \l lists the keyspaces.`, kinds[0], printable(quote(keyspace)))
	}
	slices.SortFunc(rows, slices.Compare)
	heads := []string{"keyspace", "name", "type"}
	if slices.Contains(kinds, kindTable) {
		known, err := s.tableKinds(ctx, keyspace)
		if err != nil {
			return err
		}
		if known != nil {
			heads = append(heads, "kind", "options")
			rows = slices.DeleteFunc(rows, func(r []string) bool {
				_, stored := known[item{r[0], r[1]}]
				return !internal && !stored && r[2] == kindTable && strings.HasSuffix(r[1], "_scylla_cdc_log")
			})
			for i, r := range rows {
				k := known[item{r[0], r[1]}]
				rows[i] = append(r, k.name, k.options)
			}
		}
	}
	schemaName := s.schemaNames(ctx)
	for _, r := range rows {
		r[0] = cmp.Or(schemaName(r[0]), r[0])
	}
	if heads[len(heads)-1] == "options" {
		s.shortenLastColumn(heads, rows)
	}
	return s.showTexts(heads, rows)
}

// shortenLastColumn makes an interactive shell's table fit the terminal.
func (s *shell) shortenLastColumn(heads []string, rows [][]string) {
	if !s.redirect.onScreen() || cmp.Or(s.format(), "table") != "table" {
		return
	}
	const border = len(" | ")
	room, _ := s.size()
	last := len(heads) - 1
	for column, head := range heads[:last] {
		widest := len(head)
		for _, r := range rows {
			widest = max(widest, runewidth.StringWidth(r[column]))
		}
		room -= widest + border
	}
	for _, r := range rows {
		r[last] = runewidth.Truncate(r[last], max(room-border, len(heads[last])), "…")
	}
}

// showTexts shows rows of the shell's own making.
func (s *shell) showTexts(heads []string, rows [][]string) error {
	f := newFormatter(s.format(), s.out)
	columns := make([]wire.Column, len(heads))
	for i, name := range heads {
		columns[i] = wire.Column{Name: name, Type: types.VarcharType}
	}
	f.begin(columns)
	for _, r := range rows {
		values := make([][]byte, len(r))
		for i, cell := range r {
			values[i] = append([]byte{}, cell...) // not nil, which is a null
		}
		f.row(values)
	}
	f.end()
	return s.out.Flush()
}

func isSystemKeyspace(name string) bool {
	return name == "system" || strings.HasPrefix(name, "system_")
}
