package shell

import (
	"fmt"
	"strings"

	"github.com/mattn/go-runewidth"
)

// viewport fits one result to the terminal. A table that is too wide for it is shown vertically. A vertical row takes
// many lines, so the result then pauses after each screenful, and not only after each page of rows.
type viewport struct {
	shell         *shell
	width, height int
	lines         int  // written since the last pause
	stopped       bool // the user declined to see more
}

// newViewport returns nil unless results are fitted to the terminal.
func (s *shell) newViewport() *viewport {
	if !s.redirect.onScreen() || s.expand != expandAuto {
		return nil
	}
	width, height := s.size()
	return &viewport{shell: s, width: width, height: height}
}

// more asks whether to show more of the result.
func (c *viewport) more() bool {
	_ = c.shell.out.Flush() // output keeps its error
	c.lines = 0
	c.stopped = !c.shell.read.More(morePrompt)
	return !c.stopped
}

// tooWide reports whether a table has to be shown vertically. That would not make a single column narrower.
func (c *viewport) tooWide(widths []int) bool {
	total := len(" | ")*(len(widths)-1) + len("  ")
	for _, w := range widths {
		total += w
	}
	if len(widths) < 2 || total <= c.width {
		return false
	}
	if s := c.shell; !s.explainedWide {
		s.explainedWide = true
		s.explainToUser(fmt.Sprintf(`This table is %d characters wide, so its rows are shown vertically. `+
			`\x off keeps tables as they are.`, total))
		c.lines += 2
	}
	return true
}

// show writes rows vertically, and pauses before a row that would scroll unread lines away.
func (c *viewport) show(v *vertical, rows [][]cell) {
	for _, cells := range rows {
		lines := 3 // a blank line, the row's number and a rule
		for _, value := range cells {
			lines += 1 + (v.width+len("  | ")+value.width-1)/c.width
		}
		if c.stopped || c.shell.paging && v.rows > 0 && c.lines > 0 && c.lines+lines >= c.height && !c.more() {
			return
		}
		c.lines += lines
		v.write(cells)
	}
}

// explainToUser prints prose, wrapped to the terminal's width.
func (s *shell) explainToUser(text string) {
	width, _ := s.size()
	s.note("%s", wrap(text, min(width, textWidth)))
}

// textWidth is the width of the shell's prose.
const textWidth = 80

// wrap breaks each line of a text at spaces, so that it fits a width.
func wrap(text string, width int) string {
	var out strings.Builder
	for i, line := range strings.Split(text, "\n") {
		if i > 0 {
			out.WriteByte('\n')
		}
		used := 0
		for word := range strings.FieldsSeq(line) {
			w := runewidth.StringWidth(word)
			switch {
			case used == 0:
			case used+1+w > width:
				out.WriteByte('\n')
				used = 0
			default:
				out.WriteByte(' ')
				used++
			}
			out.WriteString(word)
			used += w
		}
	}
	return out.String()
}
