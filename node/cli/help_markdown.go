package cli

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/urfave/cli/v2"
)

// Markdown returns the help of all commands as sections of docs/reference/commands.md.
func Markdown(commands []*cli.Command) string {
	var b strings.Builder
	for _, s := range pageOf("nodedb", asCommand(newApp(commands))).commands {
		fmt.Fprintf(&b, "\n| %s | |\n|---|---|\n", s.title)
		for _, e := range s.entries {
			fmt.Fprintf(&b, "| [`%s`](#nodedb-%[1]s) | %s |\n", e.term, MarkdownText(e.text))
		}
	}
	b.WriteString("\n## " + loginFlagsTitle + "\n\nThe commands that connect to a node share these flags.\n")
	writeFlagTable(&b, pageOf("", WithLogin(&cli.Command{})).flags[0].entries)
	for _, cmd := range commands {
		if cmd.Name == nodetoolName {
			writeNodetool(&b)
			continue
		}
		pageOf("nodedb "+cmd.Name, cmd).markdown(&b, "##")
		for _, sub := range subcommandsOf(cmd) {
			pageOf("nodedb "+cmd.Name+" "+sub.Name, sub).markdown(&b, "###")
		}
	}
	return b.String()
}

func (p helpPage) markdown(b *strings.Builder, level string) {
	fmt.Fprintf(b, "\n%s %s\n\n%s\n\n```text\n%s\n```\n", level, p.name, MarkdownSentence(p.summary), p.synopsis)
	for _, paragraph := range p.paragraphs {
		if isPreformatted(paragraph) {
			b.WriteString("\n```text\n" + paragraph + "\n```\n")
		} else {
			b.WriteString("\n" + MarkdownText(paragraph) + "\n")
		}
	}
	fmt.Fprintf(b, "\nFor example:\n\n```text\n%s\n```\n", strings.Join(p.examples, "\n"))
	for _, s := range p.flags {
		switch s.title {
		case loginFlagsTitle:
			b.WriteString("\nThe command accepts the [login and TLS flags](#login-and-tls).\n")
		case "Flags":
			writeFlagTable(b, s.entries)
		case commonFlagsTitle:
			writeFlagTable(b, s.entries)
			b.WriteString("\nEvery other [setting](settings.md) is a flag too. `--help-all` lists them.\n")
			return
		default:
			b.WriteString("\n" + s.title + ":\n")
			writeFlagTable(b, s.entries)
		}
	}
}

func writeFlagTable(b *strings.Builder, flags []helpEntry) {
	b.WriteString("\n| Flag | Description |\n|---|---|\n")
	for _, e := range flags {
		fmt.Fprintf(b, "| `%s` | %s |\n", strings.ReplaceAll(e.term, "|", `\|`), MarkdownSentence(e.text))
	}
}

// writeNodetool lists the verbs in one table: Cassandra's documentation describes their options.
func writeNodetool(b *strings.Builder) {
	tool := newNodetool(ThisProcess())
	pageOf(tool.Name, asCommand(tool)).markdown(b, "##")
	b.WriteString("\n| Command | Description |\n|---|---|\n")
	for _, verb := range tool.Commands {
		synopsis := strings.TrimSpace(verb.Name + " " + strings.ReplaceAll(verb.ArgsUsage, "|", `\|`))
		fmt.Fprintf(b, "| `%s` | %s |\n", synopsis, MarkdownSentence(verb.Usage))
	}
}

// codeWord matches what a description means as code: NAME=VALUE, a flag, a URL, a name with an underscore or a pattern.
var codeWord = regexp.MustCompile(`\b[a-z]+=\w+(?:\[\.\w+\])?|` +
	`\B--[a-z][\w-]*|\b\w+://[\w./:]*\w|~?[\w/.]*\w_\w+|~/[\w./]*\w|\*\.\w+|\B\\[a-z]+`)

// MarkdownText formats plain text for one line of Markdown, such as a table cell.
func MarkdownText(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	text = strings.NewReplacer("|", `\|`, "<", "&lt;").Replace(text)
	return codeWord.ReplaceAllString(text, "`$0`")
}

// MarkdownSentence is MarkdownText with a capital letter at the start and a full stop at the end.
func MarkdownSentence(text string) string {
	if text = MarkdownText(text); text == "" {
		return ""
	}
	if first := text[0]; first >= 'a' && first <= 'z' && !strings.HasPrefix(text, "nodedb") {
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	return strings.TrimSuffix(text, ".") + "."
}
