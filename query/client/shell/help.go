package shell

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// topic is one page of the offline help. Its syntax and example fit textWidth; more is wrapped.
type topic struct {
	name    string // in upper case
	summary string
	syntax  string
	example string
	more    string
}

// sections are the parts of the overview.
var sections = []struct {
	title  string
	topics []topic
}{
	{"Schema", schemaTopics},
	{"Reading and writing", dataTopics},
	{"SQL", sqlTopics},
	{"Roles and permissions", roleTopics},
	{"Reference", referenceTopics},
	{"Shell commands", commandTopics},
}

var topics = slices.Concat(schemaTopics, dataTopics, sqlTopics, roleTopics, referenceTopics, commandTopics)

// topicNames lists the topics, for completion.
func topicNames() []string {
	var names []string
	for _, t := range topics {
		names = append(names, t.name)
	}
	return names
}

func (s *shell) helpCommand(_ context.Context, line string) error {
	wanted := strings.Join(arguments(line, 1), " ")
	switch {
	case wanted == "":
		s.helpOverview()
		return nil
	case strings.HasPrefix(wanted, `\`):
		s.helpBackslashes()
		return nil
	}
	if slices.Contains([]string{"COMMIT", "ROLLBACK", "SAVEPOINT"}, wanted) {
		wanted = "BEGIN"
	}
	var found []topic
	for _, t := range topics {
		if t.name == wanted {
			found = []topic{t}
			break
		}
		// HELP ROLES and HELP VIEWS find CREATE ROLE and CREATE VIEW.
		if strings.HasPrefix(t.name, wanted) || strings.Contains(t.name+" ", " "+strings.TrimSuffix(wanted, "S")+" ") {
			found = append(found, t)
		}
	}
	if len(found) == 0 {
		return fmt.Errorf("no help on %s: HELP lists the topics", wanted)
	}
	for _, t := range found {
		s.helpOn(t)
	}
	return nil
}

func (s *shell) helpOn(t topic) {
	_ = s.out.WriteByte('\n')
	s.out.paint(colourName, t.name)
	_, _ = fmt.Fprintf(s.out, ": %s\n\n%s\n", t.summary, indent(t.syntax))
	if t.example != "" {
		_, _ = fmt.Fprintf(s.out, "\nExample:\n\n%s\n", indent(t.example))
	}
	if t.more != "" {
		_, _ = fmt.Fprintf(s.out, "\n%s\n", wrap(t.more, textWidth))
	}
	_ = s.out.WriteByte('\n')
}

func indent(text string) string {
	return "    " + strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n    ")
}

// helpOverview lists the topics by name, so that they fit one screen.
func (s *shell) helpOverview() {
	var b strings.Builder
	b.WriteString("\nA statement ends with a semicolon. A shell command ends with its line.\n" +
		"HELP followed by a topic shows its syntax and an example, as in HELP JOIN.\n\n")
	for _, section := range sections {
		var names []string
		for _, t := range section.topics {
			names = append(names, strings.ReplaceAll(t.name, " ", "_")) // a name stays on one line
		}
		list := strings.ReplaceAll(wrap(strings.Join(names, ", "), textWidth-4), "_", " ")
		fmt.Fprintf(&b, "%s:\n%s\n", section.title, indent(list))
	}
	var names []string
	for _, c := range s.o.Commands {
		names = append(names, c.Name)
	}
	names = append(names, `\d`, `\x`, `\timing`, `\q`)
	b.WriteString("\n" + wrap(`\? lists more commands, such as `+strings.Join(names, ", ")+".", textWidth) + "\n\n")
	_, _ = s.out.WriteString(b.String()) // output keeps its error
}

// helpBackslashes is \?.
func (s *shell) helpBackslashes() {
	var b strings.Builder
	line := func(name, args, help string) { fmt.Fprintf(&b, "  %-22s %s\n", name+" "+args, help) }
	b.WriteString("\n")
	for _, c := range s.backslashes() {
		line(c.name, c.args, c.help)
	}
	for _, c := range s.o.Commands {
		line(c.Name, c.Args, c.Help)
	}
	b.WriteString("\nTab completes, Ctrl-R searches the history, Ctrl-C cancels, Ctrl-D quits.\n" +
		"HELP lists the statements and the cqlsh commands.\n\n")
	_, _ = s.out.WriteString(b.String()) // output keeps its error
}
