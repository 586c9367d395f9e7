package shell

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
)

// This file has what users of cqlsh, psql, MySQL and DuckDB type. A synonym runs as one of this shell's commands. The
// rest fails with a hint. TestFirstCommands also runs what the hints name.

// phrase is a pattern for a whole command, in which a space is any white space, and NAME is a group that matches a name
// with its qualifier. It is compiled at its first use, or every command of nodedb would start a third more slowly.
func phrase(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp {
		expanded := strings.NewReplacer(" ", `\s+`, "NAME", `((?:[\pL\w.$]|"[^"]*")+)`).Replace(pattern)
		return regexp.MustCompile(`(?is)^(?:` + expanded + `)$`)
	})
}

const (
	keyspacesQuery = "SELECT keyspace_name FROM system_schema.keyspaces"
	runningQuery   = "SELECT * FROM system_views.sql_queries"
)

var showTablesFrom = phrase(`show (?:full )?tables (?:from|in) NAME`)

// synonyms have a command for the keyspaces and one for a database. "" means that the phrase is no synonym there.
var synonyms = []struct {
	phrase              func() *regexp.Regexp
	keyspaces, database string
}{
	{phrase(`show (?:full )?tables`), `\dt`, `\dt`},
	{phrase(`show all tables`), `\dt *`, `\dt`},
	{showTablesFrom, `\dt $1`, ""},
	{phrase(`show table status`), `\dt`, `\dt`},
	{phrase(`show table NAME`), `\d $1`, `\d $1`},
	{phrase(`show views`), `\dv`, `\dv`},
	{phrase(`show databases`), databasesQuery, `\l`},
	{phrase(`show (?:keyspaces|schemas)`), keyspacesQuery, `\dn`},
	{phrase(`show (?:full )?(?:columns|fields|index|indexes|keys) (?:from|in) NAME`), `\d $1`, `\d $1`},
	{phrase(`show create (?:table|view|materialized view) NAME`), `DESCRIBE $1`, ""},
	{phrase(`show create (?:keyspace|schema) NAME`), `DESCRIBE ONLY KEYSPACE $1`, ""},
	{phrase(`show (functions|types|aggregates)`), `DESCRIBE $1`, ""},
	{phrase(`show (?:roles|users)`), `\du`, `\du`},
	{phrase(`show grants`), "LIST ALL PERMISSIONS", "LIST ALL PERMISSIONS"},
	{phrase(`show grants for NAME`), "LIST ALL PERMISSIONS OF $1", "LIST ALL PERMISSIONS OF $1"},
	{phrase(`show (?:full )?processlist`), runningQuery, runningQuery},
	{phrase(`show (?:variables|settings)`), "SELECT * FROM system_views.settings", "SHOW ALL"},
	{phrase(`desc(?:ribe)? tables`), "", `\dt`},
	{phrase(`desc(?:ribe)? keyspaces`), "", `\dn`},
	{phrase(`desc(?:ribe)? (?:cluster|schema|keyspace|types|functions|aggregates)`), "", ""},
	{phrase(`desc(?:ribe)? (?:table )?NAME`), "", `\d $1`},
}

// synonymOf returns the command that a line stands for, or "".
func synonymOf(line string, inDatabase bool) string {
	for _, s := range synonyms {
		switch {
		case !s.phrase().MatchString(line):
		case inDatabase:
			return s.phrase().ReplaceAllString(line, s.database)
		default:
			return s.phrase().ReplaceAllString(line, s.keyspaces)
		}
	}
	return ""
}

const importAdvice = "run nodedb load FILE --create, or use COPY table_name FROM 'FILE' CSV (no CSV in a keyspace)"

// foreignCommands has the advice for other shells' commands, by their names. A name without a backslash is in lower case.
var foreignCommands = byEachName(map[string]string{
	`.help`:                        `use HELP or \?`,
	`.quit .exit .q`:               `use \q`,
	`.tables .table`:               `use SHOW TABLES`,
	`.databases`:                   `use SHOW DATABASES`,
	`.schema .indexes .indices`:    `use \d NAME`,
	`\di \ds`:                      `it requires a database; for a keyspace's table, use \d NAME`,
	`\dS \dtS`:                     `outside a database, use \dtS`,
	`\sv`:                          `use SELECT pg_get_viewdef('NAME');`,
	`\df \sf`:                      `outside a database, use DESCRIBE FUNCTIONS or DESCRIBE FUNCTION NAME`,
	`\dT`:                          `use DESCRIBE TYPES, or in a database SELECT typname FROM pg_type`,
	`\dx`:                          `use SELECT * FROM pg_extension`,
	`\dp \z`:                       `use SHOW GRANTS`,
	`.open connect`:                `use \c DATABASE`,
	`\u`:                           `write USE NAME;`,
	`.read \.`:                     `use \i FILE`,
	`.output .once capture tee \T`: `use \o FILE, and \o to stop`,
	`notee`:                        `use \o`,
	`.timer elapsed`:               `use \timing`,
	`.bail`:                        `use \set ON_ERROR_STOP on`,
	`.print \qecho \warn`:          `use \echo TEXT`,
	`.edit edit \p \w`:             `\e opens the last statement in an editor`,
	`.import`:                      importAdvice,
	`\copy`:                        `use COPY table_name FROM 'FILE' or COPY table_name TO 'FILE'`,
	`.dump .backup`:                `run nodedb backup, or nodedb unload for one table`,
	`.version`:                     `use SHOW VERSION`,
	`status .show`:                 `use \conninfo, or run nodedb status`,
	`\s history`:                   `Up and Ctrl-R find earlier input, and \conninfo shows the connection`,
	`pager nopager \P .maxrows`:    `use PAGING ON or PAGING OFF`,
	`login`:                        `start the shell with --username ROLE`,
	`\password`:                    `use ALTER ROLE NAME WITH PASSWORD = '…';`,
	`\encoding unicode charset`:    `the encoding is always UTF-8`,
	`debug`:                        `use TRACING ON`,
	`delimiter`:                    `statements end with a semicolon; write a function's body between $$ and $$`,
	`\r \reset`:                    `Ctrl-C discards the input`,
	`\prompt \getenv`:              `start the shell with --set NAME=VALUE`,
	`\gexec`:                       `write the statements to a file, and use \i FILE`,
	`\cd .cd`:                      `use a full path, or \ir FILE for a file beside the script`,
	`\! .shell .system system`:     `the shell runs no programs; use another terminal, or leave with \q`,
	`\if \elif \else \endif`:       `scripts have no branches; use IF EXISTS or IF NOT EXISTS in the statements`,

	`.mode .headers .header .separator .nullvalue .width \pset \a \t \f \H`: `use \format with one of ` +
		strings.Join(Formats, ", "),
})

func byEachName(groups map[string]string) map[string]string {
	all := map[string]string{}
	for names, advice := range groups {
		for name := range strings.FieldsSeq(names) {
			all[name] = advice
		}
	}
	return all
}

// isForeignCommand reports whether a word begins another shell's command. No statement begins with such a word.
func isForeignCommand(word string) bool {
	return word == "." || !strings.HasPrefix(word, `\`) && foreignCommands[strings.ToLower(word)] != ""
}

func unknownCommand(line string) error {
	name := strings.Fields(line)[0]
	advice, ok := foreignCommands[name]
	if name[0] != '\\' {
		advice, ok = foreignCommands[strings.ToLower(name)]
	}
	if strings.HasPrefix(line, `\pset pager`) {
		advice = foreignCommands["pager"]
	}
	if !ok {
		advice = `\? lists the commands`
	}
	return fmt.Errorf("unknown command %s: %s", printable(name), advice)
}

// statementHints match the tokens of a statement that has failed, with spaces between them and all strings emptied.
var statementHints = []struct {
	phrase func() *regexp.Regexp
	advice string
}{
	{phrase(".*`.*"), `quote a name with double quotes, as in "name"`},
	{phrase(`show (full )?tables .*|show table status.*`), `use SHOW TABLES or SHOW TABLES FROM NAME`},
	{phrase(`show create .*|pragma table_info .*`), `use \d NAME; pg_dump --schema-only prints a database's statements`},
	{phrase(`show (global |session )?variables.*|select @@.*|pragma .*`), `use SHOW VARIABLES or SHOW VERSION`},
	{phrase(`show databases`), `a server without SQL has no databases: use SHOW KEYSPACES`},
	{phrase(`show (global )?status.*`), `use \conninfo, or run nodedb status`},
	{phrase(`show engines?\b.*|create table .*\) engine\b.*`), `there are no engines to choose from; see HELP KINDS`},
	{phrase(`show (warnings|errors)`), `warnings and errors are printed after their statement`},
	{phrase(`select (database|schema) \( \)`), `use SELECT current_database(), current_schema();`},
	{phrase(`select .* limit \d+ , \d+`), `write LIMIT count OFFSET skipped`},
	{phrase(`set (@|variable ).*`), `use \set NAME VALUE, and :'NAME' in statements`},
	{phrase(`create table .* auto_?increment\b.*`), `in a database, write GENERATED BY DEFAULT AS IDENTITY`},
	{phrase(`(replace|insert (ignore|or)) .*|insert .* on duplicate key .*`), `use INSERT … ON CONFLICT`},
	{phrase(`from \w.*`), `begin with SELECT * FROM`},
	{phrase(`summarize .*`), `use SELECT count(*), min(COLUMN), max(COLUMN) FROM TABLE;`},
	{phrase(`.*\\ gexec\b.*`), foreignCommands[`\gexec`]},
	{phrase(`.*\\.*`), `end the statement with a semicolon before a backslash command; Ctrl-C discards the input`},
	{phrase(`show (full )?(columns|fields) .*|explain NAME`), `use \d NAME`},
	{phrase(`desc(ribe)? columnfamilies`), `use DESCRIBE TABLES`},
	{phrase(`show replicas.*`), `run nodedb getendpoints KEYSPACE TABLE KEY`},
	{phrase(`create table .*int(eger)? unsigned\b.*`), `integers are signed: use bigint or numeric`},
	{phrase(`create or replace table .*`), `use DROP TABLE IF EXISTS, and then CREATE TABLE`},
	{phrase(`rename table .*`), `in a database, use ALTER TABLE NAME RENAME TO NEW_NAME`},
	{phrase(`select .*(\* exclude|(group|order) by all)\b.*`), `list the columns by name`},
	{phrase(`.*from range \(.*`), `use generate_series(FIRST, LAST)`},
	{phrase(`export database .*`), foreignCommands[".dump"]},
	{phrase(`copy .* format parquet\b.*`), `nodedb load and nodedb unload read and write Parquet`},
	{phrase(`attach .*`), `use CREATE DATABASE NAME; and \c NAME`},
	{phrase(`load data .*|(.*\* )?from ''.*|.*from read_(csv|json|parquet).*`),
		importAdvice},
	{phrase(`select .* into outfile .*`), `use COPY table_name TO 'FILE', or \o FILE`},
}

// maxHinted is the length in bytes of the longest statement that gets a hint.
const maxHinted = 16 << 10

// hintAfter returns a line to append to the error of a statement, or "".
func hintAfter(statement string, err error) string {
	refusal, refused := errors.AsType[*wire.Error](err)
	misspelt := refused && (refusal.Code == wire.CodeSyntax || refusal.Code == wire.CodeInvalid)
	if !misspelt && !errors.Is(err, errCannotShow) || len(statement) > maxHinted {
		return ""
	}
	var tokens []string
	for _, token := range syntax.Tokens(statement, 0) {
		switch token[len(token)-1] {
		case '\'', '$':
			token = "''"
		case '"':
			token = "name"
		}
		tokens = append(tokens, token)
	}
	outline := strings.Join(tokens, " ")
	for _, h := range statementHints {
		if h.phrase().MatchString(outline) {
			return "\nHint: " + h.advice
		}
	}
	for _, ref := range references(statement) {
		return fmt.Sprintf("\nHint: if %s is a variable, set it with \\set %s VALUE", ref, strings.Trim(ref, `:'"`))
	}
	return ""
}
