package pgwire

import (
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/sql"
)

// fixed are the settings that can't be changed.
var fixed = [][2]string{{"server_version", sql.PostgresVersion}, {"server_encoding", "UTF8"}, {"client_encoding", "UTF8"}, {"DateStyle", "ISO, MDY"}, {"TimeZone", "UTC"},
	{"integer_datetimes", "on"}, {"standard_conforming_strings", "on"}, {"transaction_isolation", "read committed"}}

// idle are settings that drivers make by themselves, and that change nothing here.
var idle = strings.Fields("application_name extra_float_digits client_min_messages datestyle intervalstyle characteristics transaction")

// isOwn reports a statement about the connection.
func (st *statement) isOwn() bool {
	return len(st.words) == 0 || slices.Contains(strings.Fields("begin start commit end rollback set show deallocate discard"), st.words[0]) && !slices.Contains(st.words, "batch")
}

// own runs a statement about the connection.
func (c *conn) own(words []string) error {
	if len(words) == 0 {
		c.Send(&pgproto3.EmptyQueryResponse{})
		return nil
	}
	if slices.Contains(words, "serializable") || slices.Contains(words, "repeatable") {
		return errorf("0A000", "the only supported isolation level is READ COMMITTED")
	}
	rest := slices.DeleteFunc(slices.Clone(words[1:]), func(w string) bool { return w == "session" || w == "to" || w == "=" || w == "prepare" })
	rest = append(rest, "", "", "")
	switch rest[0] + " " + rest[1] {
	case "time zone":
		rest = []string{"timezone", rest[2]}
	case "transaction isolation":
		rest = []string{"transaction_isolation", "read committed"}
	}
	switch words[0] {
	case "begin", "start":
		c.transaction = true
	case "commit", "end", "rollback":
		c.transaction = false
	case "deallocate", "discard":
		if delete(c.statements, rest[0]); rest[0] == "all" {
			clear(c.statements)
		}
		if words[0] == "discard" && rest[0] == "all" { // a pooler is about to give the connection to another client
			c.session.Language = query.LanguageSQL
		}
	case "set":
		if err := c.set(rest[0], rest[1]); err != nil {
			return err
		}
	case "show":
		value, err := c.setting(rest[0])
		if err != nil {
			return err
		}
		c.Send(&pgproto3.DataRow{Values: [][]byte{[]byte(value)}})
	}
	c.complete(strings.ToUpper(words[0]))
	return nil
}

func (c *conn) set(name, value string) error {
	switch {
	case name == "consistency":
		level, err := consistency.ParseLevel(value)
		if err != nil {
			return err
		}
		c.level = level
	case name == "language" && value == "default":
		c.session.Language = query.LanguageSQL
	case name == "language":
		language, err := query.ParseLanguage(value)
		if err != nil {
			return err
		}
		c.session.Language = language
	case name == "search_path":
		c.session.Keyspace = value
	case !slices.Contains(idle, name):
		current, err := c.setting(name)
		if err != nil {
			return err
		}
		if !strings.EqualFold(current, value) {
			return errorf("55P02", "parameter %s cannot be changed; it is always %s", name, current)
		}
	}
	return nil
}

func (c *conn) setting(name string) (string, error) {
	all := append([][2]string{{"consistency", c.level.String()}, {"search_path", c.session.Keyspace}}, fixed...)
	all = append(all, [2]string{"language", c.session.Language.String()})
	i := slices.IndexFunc(all, func(s [2]string) bool { return strings.EqualFold(s[0], name) })
	if i < 0 {
		return "", errorf("42704", "unrecognized configuration parameter %q; consistency, language and search_path can be set", name)
	}
	return all[i][1], nil
}
