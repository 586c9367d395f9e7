package shell

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
)

// catalog is what completion knows of the server's schema.
type catalog struct {
	tables  map[string][]string        // by keyspace
	indexes map[string][]string        // by keyspace
	columns map[string]map[string]bool // by keyspace.table
	read    time.Time

	views     map[string][]string // by keyspace; both kinds
	functions map[string][]string // by keyspace; user-defined, with aggregates
	roles     func() []string     // asks the server at its first call; a refusal may be audited, so it is not asked in vain
}

const (
	// catalogAge is after how long the schema is read again for completion: others change it too.
	catalogAge = 30 * time.Second
	// catalogWait bounds how long Tab waits for it.
	catalogWait = 2 * time.Second
)

// suggester finds the words that Tab offers, and caches the names of the server's schema for that.
type suggester struct {
	rows       rowsFunc
	keyspace   func() string   // returns the user's current keyspace
	beginnings func() []string // returns the words that begin a statement or a command
	names      *catalog        // nil: not read, or out of date
	variables  variables

	columnsOfDatabase func(context.Context) ([][][]byte, error) // nil outside a database
}

// catalogNow gives the schema, read again when it is old. What can't be read isn't completed.
func (s *suggester) catalogNow(ctx context.Context) *catalog {
	if s.names != nil && time.Since(s.names.read) < catalogAge {
		return s.names
	}
	ctx, cancel := context.WithTimeout(ctx, catalogWait)
	defer cancel()
	c := &catalog{tables: make(map[string][]string), columns: make(map[string]map[string]bool), read: time.Now()}
	c.roles = sync.OnceValue(s.roleNames)
	s.names = c
	if s.columnsOfDatabase != nil {
		columns, _ := s.columnsOfDatabase(ctx)
		c.addColumns(columns)
		c.views = c.tables
		return c
	}
	_, keyspaces, err := s.rows(ctx, keyspacesQuery)
	if err != nil {
		return c
	}
	for _, r := range keyspaces {
		c.tables[string(r[0])] = nil
	}
	_, columns, err := s.rows(ctx, "SELECT keyspace_name, table_name, column_name FROM system_schema.columns")
	if err != nil {
		return c
	}
	c.addColumns(columns)
	c.indexes = s.namesByKeyspace(ctx, "SELECT keyspace_name, index_name FROM system_schema.indexes")
	c.functions = s.namesByKeyspace(ctx, "SELECT keyspace_name, function_name FROM system_schema.functions",
		"SELECT keyspace_name, aggregate_name FROM system_schema.aggregates")
	c.views = s.namesByKeyspace(ctx, relationQueries[kindView])
	if len(c.views) > 0 {
		_, columns, _ := s.rows(ctx, viewColumnsQuery) // without them, the views' names are still completed
		c.addColumns(columns)
	}
	for keyspace, names := range s.namesByKeyspace(ctx, relationQueries[kindMaterialized]) {
		c.views[keyspace] = append(c.views[keyspace], names...)
	}
	for keyspace, names := range c.views {
		c.tables[keyspace] = append(c.tables[keyspace], names...)
	}
	return c
}

const viewColumnsQuery = "SELECT table_schema, table_name, column_name FROM information_schema.columns " +
	"JOIN information_schema.tables USING (table_schema, table_name) WHERE table_type = 'VIEW'"

// addColumns takes rows of keyspace, table and column.
func (c *catalog) addColumns(rows [][][]byte) {
	for _, r := range rows {
		keyspace, table := string(r[0]), string(r[1])
		key := keyspace + "." + table
		if c.columns[key] == nil {
			c.columns[key] = make(map[string]bool)
			c.tables[keyspace] = append(c.tables[keyspace], table)
		}
		c.columns[key][string(r[2])] = true
	}
}

// namesByKeyspace runs queries for a keyspace and a name. A query that fails adds no names.
func (s *suggester) namesByKeyspace(ctx context.Context, queries ...string) map[string][]string {
	names := make(map[string][]string)
	for _, query := range queries {
		_, rows, _ := s.rows(ctx, query)
		for _, r := range rows {
			names[string(r[0])] = append(names[string(r[0])], string(r[1]))
		}
	}
	return names
}

// roleNames lists the roles that the user may see.
func (s *suggester) roleNames() (names []string) {
	ctx, cancel := context.WithTimeout(context.Background(), catalogWait)
	defer cancel()
	_, rows, _ := s.rows(ctx, "LIST ROLES") // a refusal means no names
	for _, r := range rows {
		names = append(names, quote(string(r[0])))
	}
	return names
}

// completion returns the candidates for the word that ends a text, and the part of the word that is typed already.
// after is the input behind the cursor, which may name the tables.
func (s *suggester) completion(c *catalog, text, after string) (candidates []string, typed string) {
	if candidates, typed, ok := s.completeLocally(text); ok {
		return candidates, typed
	}
	at := len(text)
	for at > 0 && (isWordByte(text[at-1]) || text[at-1] == '.' || text[at-1] == '"' || text[at-1] == '\\') {
		at--
	}
	typed = text[at:]
	if open := openAtEnd(text[:at]); open == "string" || open == "comment" {
		return nil, typed
	}
	from := strings.LastIndexByte(text[:at], ';') + 1 // only the statement at the cursor counts
	after, _, _ = strings.Cut(after, ";")
	words := wordsOf(strings.ToUpper(text[from:at]))
	for _, w := range s.possible(c, words, text[from:]+after, typed) {
		if printable(w) != w { // a name must not send control characters to the terminal
			continue
		}
		if len(w) > len(typed) && strings.EqualFold(w[:len(typed)], typed) {
			candidates = append(candidates, sameCase(w, typed))
		}
	}
	return unique(candidates), typed
}

var (
	fileBeingTyped      = regexp.MustCompile(`(?:^|[\n;])\s*(?:\\(?:i|ir|o|e)|(?i:source)) +'?([^\s';]*)$`)
	variableBeingTyped  = regexp.MustCompile(`\\(?:un)?set +(\w*)$`)
	referenceBeingTyped = regexp.MustCompile(`[\s(,=]:(['"]?)(\w*)$`)
)

// completeLocally completes the names of files and variables, whose case matters. ok is false for other words.
func (s *suggester) completeLocally(text string) (candidates []string, typed string, ok bool) {
	if m := fileBeingTyped.FindStringSubmatch(text); m != nil {
		typed = m[1]
		dir, _ := filepath.Split(typed)
		entries, _ := os.ReadDir(cmp.Or(expandHome(dir), ".")) // what cannot be read is not completed
		for _, e := range entries {
			if e.IsDir() {
				candidates = append(candidates, dir+e.Name()+"/")
			} else {
				candidates = append(candidates, dir+e.Name())
			}
		}
	} else if m := variableBeingTyped.FindStringSubmatch(text); m != nil {
		candidates, typed = unique(append(s.variables.names(), onErrorStop)), m[1]
	} else if m := referenceBeingTyped.FindStringSubmatch(text); m != nil {
		typed = m[2]
		for _, name := range s.variables.names() {
			candidates = append(candidates, name+m[1])
		}
	} else {
		return nil, "", false
	}
	unfit := func(c string) bool { return !strings.HasPrefix(c, typed) || printable(c) != c }
	return slices.DeleteFunc(candidates, unfit), typed, true
}

// wordsOf splits a text into keywords, commands and names with their qualifiers.
func wordsOf(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return !strings.ContainsRune(`_."\`, r) && !isWordByte(byte(r)) })
}

// unique drops what comes a second time.
func unique(words []string) []string {
	seen := make(map[string]bool)
	return slices.DeleteFunc(words, func(w string) bool {
		again := seen[w]
		seen[w] = true
		return again
	})
}

// sameCase writes a keyword small if it was begun so.
func sameCase(word, typed string) string {
	if typed != "" && strings.ToLower(typed) == typed && strings.ToUpper(word) == word {
		return strings.ToLower(word)
	}
	return word
}

// possible are the words that may stand behind others.
func (s *suggester) possible(c *catalog, words []string, text, typed string) []string {
	if len(words) == 0 {
		return s.beginnings()
	}
	if names, ok := s.possibleForRoles(c, words, typed); ok {
		return names
	}
	first, last := words[0], words[len(words)-1]
	switch strings.Join(words, " ") {
	case "SHOW TABLES FROM":
		return c.keyspaces()
	case `\SET ` + onErrorStop:
		return []string{"on", "off"}
	}
	switch last {
	case "USE", "KEYSPACE":
		return append(c.keyspaces(), "IF")
	case `\C`, `\CONNECT`:
		return s.databaseNames(context.Background())
	case `\DT`, `\DV`:
		return c.keyspaces()
	case "DESC":
		if len(words) > 1 { // of ORDER BY
			break
		}
		fallthrough
	case "FROM", "JOIN", "INTO", "UPDATE", "TABLE", "TRUNCATE", "COPY", "DESCRIBE", "REFERENCES", `\D`, `\COPY`:
		return append(s.namesIn(c.tables, typed), behind[last]...)
	case "INDEX", "VIEW", "FUNCTION", "AGGREGATE":
		if first != "CREATE" {
			all := map[string]map[string][]string{"INDEX": c.indexes, "VIEW": c.views, "FUNCTION": c.functions, "AGGREGATE": c.functions}
			return append(s.namesIn(all[last], typed), "IF")
		}
	case "ON":
		if !slices.Contains(words, "JOIN") && slices.Contains(words, "INDEX") {
			return s.namesIn(c.tables, typed)
		}
	case "CONSISTENCY":
		return levels()
	case "HELP", `\H`:
		return topicNames()
	}
	if list, ok := behind[last]; ok && (len(words) == 1 || last == "INDEX") {
		return list
	}
	if dot := strings.LastIndexByte(typed, '.'); dot >= 0 {
		return append(c.qualifiedColumns(s.keyspace(), text, typed[:dot]), s.functionCalls(c, typed)...)
	}
	return slices.Concat(c.columnsIn(s.keyspace(), text), s.functionCalls(c, typed), functions, keywords)
}

// possibleForRoles completes the statements about roles and permissions; ok is false for other statements.
func (s *suggester) possibleForRoles(c *catalog, words []string, typed string) (names []string, ok bool) {
	first, last := words[0], words[len(words)-1]
	if len(words) == 2 && (last == "ROLE" || last == "USER") && (first == "ALTER" || first == "DROP") {
		return append(slices.Clone(c.roles()), "IF"), true
	}
	if first != "GRANT" && first != "REVOKE" && first != "LIST" {
		return nil, false
	}
	permissions := strings.Split(permissionList, ", ")
	switch last {
	case "TO", "FROM", "OF", "ROLE":
		return c.roles(), true
	case "ON":
		return append(s.namesIn(c.tables, typed), "ALL", "FUNCTION", "KEYSPACE", "ROLE", "TABLE"), true
	case "KEYSPACE", "TABLE", "FUNCTION":
		return nil, false
	case "ALL":
		return []string{"FUNCTIONS", "KEYSPACES", "ON", "PERMISSIONS", "ROLES"}, true
	case "LIST":
		return append(permissions, "ROLES", "USERS"), true
	case "GRANT", "REVOKE":
		return append(permissions, c.roles()...), true
	}
	return append(permissions, "FROM", "NORECURSIVE", "OF", "ON", "TO"), true
}

// functionCalls are the user-defined functions of the keyspace that is typed or in use.
func (s *suggester) functionCalls(c *catalog, typed string) (calls []string) {
	for _, name := range s.namesIn(c.functions, typed) {
		if !strings.HasSuffix(name, ".") {
			calls = append(calls, name+"(")
		}
	}
	return calls
}

// keywords that are worth completing; the statements' first words are in beginnings.
var keywords = strings.Fields(`ADD ALL ALLOW ANALYZE AND ANN APPLY AS ASC BATCH BEGIN BETWEEN BY CALLED CASE CAST CLUSTERING COMBINEFUNC
CONTAINS COUNTER CROSS DELETE DESC DISTINCT DROP ELSE END EXCEPT EXISTS FILTERING FINALFUNC FROM FROZEN FULL FUNCTION GROUP
HAVING IF ILIKE IN INITCOND INNER INPUT INSERT INTERSECT INTO IS JOIN JSON KEY KEYSPACE LANGUAGE LEFT LIKE LIMIT LIST LOGIN
MAP NOT NULL OFFSET ON OR ORDER OVER PARTITION PASSWORD PER PRIMARY RECURSIVE RENAME RETURNS RIGHT SELECT SET SFUNC STATIC
STYPE SUPERUSER TABLE TEXT THEN TIMESTAMP TO TTL TYPE UNION UNLOGGED UPDATE USING VALUES VECTOR VIEW WHEN WHERE WITH
ascii bigint blob boolean date decimal double duration float inet int javascript json smallint text time timestamp timeuuid
tinyint uuid varchar varint`)

var describable = strings.Fields(`AGGREGATE AGGREGATES CLUSTER FULL FUNCTION FUNCTIONS INDEX KEYSPACE KEYSPACES
MATERIALIZED SCHEMA TABLE TABLES TYPE TYPES`)

// behind are words that follow another.
var behind = map[string][]string{
	"DESCRIBE": describable,
	"DESC":     describable,
	"TABLE":    {"IF"},
	"TRUNCATE": {"TABLE"},
	"PAGING":   {"ON", "OFF"},
	"TRACING":  {"ON", "OFF"},
	"EXPAND":   {"ON", "OFF", "AUTO"},
	"SERIAL":   {"CONSISTENCY"},
	"SHOW": {
		"COLUMNS FROM", "CREATE TABLE", "DATABASES", "FUNCTIONS", "GRANTS", "HOST", "INDEXES FROM", "KEYSPACES",
		"PROCESSLIST", "ROLES", "SCHEMAS", "SESSION", "TABLES", "TYPES", "VARIABLES", "VERSION", "VIEWS",
	},
	"EXPLAIN": {"ANALYZE", "SELECT", "WITH"},
	"CREATE": {
		"AGGREGATE", "CUSTOM INDEX", "FUNCTION", "INDEX", "KEYSPACE", "MATERIALIZED VIEW", "OR REPLACE", "ROLE", "TABLE", "TYPE", "VIEW",
	},
	"INDEX":     {"IF", "ON"},
	"ALTER":     {"KEYSPACE", "MATERIALIZED VIEW", "ROLE", "TABLE", "TYPE"},
	"DROP":      {"AGGREGATE", "FUNCTION", "INDEX", "KEYSPACE", "MATERIALIZED VIEW", "ROLE", "TABLE", "TYPE", "VIEW"},
	`\X`:        {"on", "off", "auto"},
	`\TIMING`:   {"on", "off"},
	`\FORMAT`:   Formats,
	`\LANGUAGE`: Languages,
}

// functions that are often typed; the parenthesis is part of what is completed.
var functions = strings.Fields(`abs( array_agg( avg( coalesce( count( date_trunc( dense_rank() extract( lag( lead( length(
lower( max( median( min( now() nullif( percentile_cont( rank() replace( round( row_number() stddev( string_agg( substr(
sum( token( ttl( unnest( upper( uuid() writetime(`)

// beginnings are the words that begin a statement or command.
func (s *shell) beginnings() []string {
	words := strings.Fields("ALTER BEGIN CREATE DELETE DROP EXPLAIN GRANT INSERT LIST REVOKE SELECT TRUNCATE UPDATE USE WITH")
	if s.language == languageSQL || s.sql.transaction != noTransaction {
		words = append(words, "COMMIT", "ROLLBACK", "SAVEPOINT", "SET")
	}
	words = append(words, commandNames...)
	for _, b := range s.backslashes() {
		words = append(words, b.name)
	}
	for _, c := range s.o.Commands {
		words = append(words, c.Name)
	}
	return words
}

func levels() []string {
	var names []string
	for l := consistency.Any; l <= consistency.LocalOne; l++ {
		names = append(names, l.String())
	}
	return names
}

func (c *catalog) keyspaces() []string {
	var names []string
	for k := range c.tables {
		names = append(names, quote(k))
	}
	slices.Sort(names)
	return names
}

// namesIn are the tables or indexes of the keyspace that is typed or in use, and the keyspaces.
func (s *suggester) namesIn(all map[string][]string, typed string) []string {
	var names []string
	for keyspace, list := range all {
		names = append(names, quote(keyspace)+".")
		for _, t := range list {
			if strings.HasPrefix(strings.ToLower(typed), strings.ToLower(quote(keyspace))+".") {
				names = append(names, quote(keyspace)+"."+quote(t))
			} else if keyspace == s.keyspace() {
				names = append(names, quote(t))
			}
		}
	}
	slices.SortFunc(names, func(a, b string) int { // tables before keyspaces
		return cmp.Or(cmp.Compare(strings.Count(a, "."), strings.Count(b, ".")), strings.Compare(a, b))
	})
	return names
}

// tableNamed returns the key in columns of the table that a word names.
func (c *catalog) tableNamed(keyspace, word string) (key string, ok bool) {
	parts := strings.Split(word, ".")
	for i, part := range parts {
		if parts[i] = unquoted(part); parts[i] == part {
			parts[i] = strings.ToLower(part)
		}
	}
	if len(parts) == 1 {
		parts = []string{keyspace, parts[0]}
	}
	key = strings.Join(parts, ".")
	_, ok = c.columns[key]
	return key, ok
}

// qualifiedColumns returns qualifier.column for each column of the table that a statement calls qualifier: by an
// alias, or by its name.
func (c *catalog) qualifiedColumns(keyspace, statement, qualifier string) (names []string) {
	found, _ := c.tableNamed(keyspace, qualifier)
	words := slices.DeleteFunc(wordsOf(statement), func(w string) bool { return strings.EqualFold(w, "AS") })
	for i, w := range words {
		key, ok := c.tableNamed(keyspace, w)
		if !ok {
			continue
		}
		if strings.EqualFold(w[strings.LastIndexByte(w, '.')+1:], qualifier) {
			found = key
			break
		}
		if i+1 < len(words) && strings.EqualFold(words[i+1], qualifier) {
			found = key
		}
	}
	for name := range c.columns[found] {
		names = append(names, qualifier+"."+quote(name))
	}
	slices.Sort(names)
	return names
}

// columnsIn are the columns of the tables that a text names, or of all of the keyspace in use when it names none.
func (c *catalog) columnsIn(keyspace, text string) []string {
	named := make(map[string]bool)
	for _, w := range wordsOf(text) {
		if key, ok := c.tableNamed(keyspace, w); ok {
			named[key] = true
		}
	}
	var names []string
	for key, columns := range c.columns {
		if named[key] || len(named) == 0 && strings.HasPrefix(key, keyspace+".") {
			for name := range columns {
				names = append(names, quote(name))
			}
		}
	}
	slices.Sort(names)
	return names
}
