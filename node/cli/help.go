package cli

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/urfave/cli/v2"
)

const (
	helpWidth = 100 // columns
	// maxTermWidth is the widest flag or command that has its description on the same line.
	maxTermWidth = 30
)

// helpPage is the help of one command, from which both --help and the reference are printed.
type helpPage struct {
	name, summary, synopsis string
	paragraphs, examples    []string
	commands, flags         []helpSection
	footer                  string
}

type helpSection struct {
	title   string
	entries []helpEntry
}

// helpEntry is a command or a flag, with its description.
type helpEntry struct{ term, text string }

// examplesHeading starts the last part of a command's Description, which has one example on each line.
var examplesHeading = regexp.MustCompile(`(?m)^Examples?:`)

// pageOf collects the help of a command. name is its full name, such as "nodedb backup list".
func pageOf(name string, cmd *cli.Command) helpPage {
	p := helpPage{name: name, summary: cmd.Usage}
	parts := append(examplesHeading.Split(cmd.Description, 2), "")
	for paragraph := range strings.SplitSeq(parts[0], "\n\n") {
		if paragraph = strings.Trim(paragraph, "\n"); paragraph != "" {
			p.paragraphs = append(p.paragraphs, paragraph)
		}
	}
	for line := range strings.Lines(parts[1]) {
		if line = strings.TrimSpace(line); line != "" {
			p.examples = append(p.examples, line)
		}
	}
	for _, sub := range subcommandsOf(cmd) {
		p.commands = addEntry(p.commands, cmp.Or(sub.Category, "Commands"), helpEntry{term: sub.Name, text: sub.Usage})
	}
	for _, f := range visibleFlags(cmd) {
		title := "Flags"
		if c, ok := f.(cli.CategorizableFlag); ok {
			title = cmp.Or(c.GetCategory(), title)
		}
		p.flags = addEntry(p.flags, title, flagEntry(f))
	}
	p.synopsis = cmd.UsageText
	if p.synopsis == "" {
		p.synopsis = synopsisOf(name, cmd)
	}
	return p
}

func synopsisOf(name string, cmd *cli.Command) string {
	own := name
	if len(visibleFlags(cmd)) > 0 {
		own += " [FLAGS]"
	}
	own = strings.TrimSpace(own + " " + cmd.ArgsUsage)
	switch {
	case len(subcommandsOf(cmd)) == 0:
		return own
	case cmd.ArgsUsage == "":
		return name + " COMMAND"
	}
	return own + "\n" + name + " COMMAND"
}

// subcommandsOf leaves out hidden commands, and the help command that the library adds.
func subcommandsOf(cmd *cli.Command) []*cli.Command {
	return slices.DeleteFunc(slices.Clone(cmd.Subcommands), func(c *cli.Command) bool { return c.Hidden || c.Name == "help" })
}

func visibleFlags(cmd *cli.Command) []cli.Flag {
	return slices.DeleteFunc(cmd.VisibleFlags(), func(f cli.Flag) bool { return f == cli.HelpFlag })
}

func addEntry(sections []helpSection, title string, e helpEntry) []helpSection {
	i := slices.IndexFunc(sections, func(s helpSection) bool { return s.title == title })
	if i < 0 {
		return append(sections, helpSection{title, []helpEntry{e}})
	}
	sections[i].entries = append(sections[i].entries, e)
	return sections
}

func dashed(flag string) string {
	if len(flag) == 1 {
		return "-" + flag
	}
	return "--" + flag
}

// placeholder finds the name of a flag's value in its usage. At the start, before a colon, it is not part of the text.
var placeholder = regexp.MustCompile("^`([^`]*)`: |`([^`]*)`")

func flagEntry(f cli.Flag) (e helpEntry) {
	var names []string
	for _, name := range f.Names() {
		names = append(names, dashed(name))
	}
	e.term = strings.Join(names, ", ")
	doc, ok := f.(cli.DocGenerationFlag)
	if !ok {
		return e
	}
	if e.text = placeholder.ReplaceAllString(doc.GetUsage(), "$2"); doc.TakesValue() {
		value := "VALUE"
		if m := placeholder.FindStringSubmatch(doc.GetUsage()); m != nil {
			value = m[1] + m[2]
		}
		e.term += " " + value
	}
	var notes []string
	if value := strings.Trim(doc.GetDefaultText(), `"`); !slices.Contains([]string{"", "0", "0s", "false"}, value) {
		notes = append(notes, "default: "+value)
	}
	if variables := doc.GetEnvVars(); len(variables) > 0 {
		notes = append(notes, "variable: "+strings.Join(variables, ", "))
	}
	if text, ok := strings.CutSuffix(e.text, ")"); ok && len(notes) > 0 && strings.Contains(text, "(default: ") {
		e.text = text + "; " + strings.Join(notes, "; ") + ")"
	} else if len(notes) > 0 {
		e.text += " (" + strings.Join(notes, "; ") + ")"
	}
	return e
}

// asCommand lets an application be described like a command.
func asCommand(app *cli.App) *cli.Command {
	return &cli.Command{Usage: app.Usage, UsageText: app.UsageText, Description: app.Description, Subcommands: app.Commands}
}

// printHelp is the library's HelpPrinter.
func printHelp(w io.Writer, _ string, subject any) {
	var p helpPage
	switch s := subject.(type) {
	case *cli.App:
		p = pageOf(s.Name, asCommand(s))
	case *cli.Command:
		p = pageOf(s.HelpName, s)
	}
	_, _ = io.WriteString(w, p.brief().text()) // a HelpPrinter can't report an error
}

// brief returns the page that --help prints. If a command has common flags, it leaves the others to --help-all.
func (p helpPage) brief() helpPage {
	if len(p.flags) == 0 || p.flags[0].title != commonFlagsTitle {
		return p
	}
	others := 0
	for _, s := range p.flags[1:] {
		others += len(s.entries)
	}
	p.flags = p.flags[:1]
	p.footer = fmt.Sprintf("\nRun \"%s --%s\" for the other %d flags, grouped by topic.\n", p.name, helpAllFlag, others)
	return p
}

// text formats the page for a terminal.
func (p helpPage) text() string {
	var b strings.Builder
	b.WriteString(wrap(p.name+": "+p.summary, "", "  "))
	b.WriteString("\nUsage:\n  " + strings.ReplaceAll(p.synopsis, "\n", "\n  ") + "\n")
	for _, paragraph := range p.paragraphs {
		if isPreformatted(paragraph) {
			b.WriteString("\n" + paragraph + "\n")
		} else {
			b.WriteString("\n" + wrap(paragraph, "", ""))
		}
	}
	if len(p.examples) > 0 {
		b.WriteString("\nExamples:\n")
	}
	for _, example := range p.examples {
		b.WriteString(wrapCommand("  " + example))
	}
	writeSections(&b, p.commands)
	writeSections(&b, p.flags)
	if len(p.commands) > 0 {
		fmt.Fprintf(&b, "\nRun \"%s COMMAND --help\" for the details of a command.\n", p.name)
	}
	return b.String() + p.footer
}

// isPreformatted reports whether a paragraph has indented lines, whose layout is kept.
func isPreformatted(paragraph string) bool { return strings.Contains("\n"+paragraph, "\n ") }

func writeSections(b *strings.Builder, sections []helpSection) {
	width := 0
	for _, s := range sections {
		for _, e := range s.entries {
			if n := utf8.RuneCountInString(e.term); n <= maxTermWidth {
				width = max(width, n)
			}
		}
	}
	indent := strings.Repeat(" ", width+4)
	for _, s := range sections {
		b.WriteString("\n" + s.title + ":\n")
		for _, e := range s.entries {
			first := fmt.Sprintf("  %-*s  ", width, e.term)
			if utf8.RuneCountInString(e.term) > width {
				b.WriteString("  " + e.term + "\n")
				first = indent
			}
			b.WriteString(wrap(e.text, first, indent))
		}
	}
}

// wrap breaks text into lines of at most helpWidth columns. The first line starts with first, the others with indent.
func wrap(text, first, indent string) string {
	var b strings.Builder
	line, separator := first, ""
	for word := range strings.FieldsSeq(text) {
		if separator != "" && utf8.RuneCountInString(line+separator+word) > helpWidth {
			b.WriteString(line + "\n")
			line, separator = indent, ""
		}
		line, separator = line+separator+word, " "
	}
	return b.String() + line + "\n"
}

// shellWord matches a word of a shell command, with its quotes.
var shellWord = regexp.MustCompile(`(?:"[^"]*"|'[^']*'|[^\s"'])+`)

// wrapCommand breaks a long shell command before a flag, so that it can still be pasted.
func wrapCommand(line string) string {
	at := 0
	for _, word := range shellWord.FindAllStringIndex(line, -1)[1:] {
		if line[word[0]] == '-' && word[0] < helpWidth {
			at = word[0]
		}
	}
	if at == 0 || utf8.RuneCountInString(line) <= helpWidth {
		return line + "\n"
	}
	return line[:at] + "\\\n" + wrapCommand("      "+line[at:])
}
