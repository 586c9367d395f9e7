package soak

import (
	"bytes"
	"fmt"
	"slices"
	"time"
)

const (
	// maxPoints bounds the points of a plot. Beyond it, neighbouring points are merged.
	maxPoints = 720
	// The sizes of one plot, and of its cell in the picture.
	plotWidth, plotHeight = 480.0, 120.0
	cellWidth, cellHeight = 560, 180
)

// chart collects samples in bounded memory, and draws them.
type chart struct {
	byQuarter [quarters]sums
	ends      [quarters]float64 // the second of each quarter's last sample
	points    []point
	merges    int // a full point has 1<<merges samples
}

type point struct {
	seconds float64
	sums    sums
}

func (c *chart) add(s sample) {
	q := s.Quarter - 1
	c.byQuarter[q], c.ends[q] = c.byQuarter[q].add(s.Values), s.Seconds
	if n := len(c.points); n > 0 && int(c.points[n-1].sums["samples"]) < 1<<c.merges {
		c.points[n-1] = point{s.Seconds, c.points[n-1].sums.add(s.Values)}
		return
	}
	if len(c.points) == maxPoints {
		var merged []point
		for pair := range slices.Chunk(c.points, 2) {
			merged = append(merged, point{pair[1].seconds, pair[0].sums.add(pair[1].sums)})
		}
		c.points = merged
		c.merges++
	}
	c.points = append(c.points, point{s.Seconds, sums{}.add(s.Values)})
}

// svg draws all plots, in two columns. It requires a sample.
func (c *chart) svg() []byte {
	all := slices.Clone(plots)
	for _, p := range unjudgedPlots {
		p.name += " (not judged)"
		all = append(all, p)
	}
	var b bytes.Buffer
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="system-ui, sans-serif" `+
		`font-size="13" fill="#1b2430">`+"\n", 2*cellWidth, (len(all)+1)/2*cellHeight)
	b.WriteString(`<title>Soak test</title><rect width="100%" height="100%" fill="#fff"/>` + "\n")
	for i, p := range all {
		fmt.Fprintf(&b, `<g transform="translate(%d %d)">`, i%2*cellWidth+60, i/2*cellHeight+30)
		c.draw(&b, p)
		b.WriteString("</g>\n")
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

// draw draws one plot from zero, with the averages of the second and the last quarter as horizontal lines.
func (c *chart) draw(b *bytes.Buffer, p plot) {
	end, top := c.points[len(c.points)-1].seconds, 1.0
	for _, at := range c.points {
		top = max(top, p.of(at.sums))
	}
	x := func(seconds float64) float64 { return plotWidth * seconds / end }
	y := func(s sums) float64 { return plotHeight * (1 - p.of(s)/top) }
	fmt.Fprintf(b, `<text y="-8" font-weight="600">%s</text>`, label(p.name, p.unit))
	fmt.Fprintf(b, `<rect width="%g" height="%g" fill="#f4f6f9"/>`, plotWidth, plotHeight)
	fmt.Fprintf(b, `<g text-anchor="end"><text x="-5" y="10">%.1f</text><text x="-5" y="%g">0</text>`, top, plotHeight)
	fmt.Fprintf(b, `<text x="%g" y="%g">%s</text></g>`, plotWidth, plotHeight+15, time.Duration(end)*time.Second)
	b.WriteString(`<polyline fill="none" stroke="#1f6fcb" points="`)
	for _, at := range c.points {
		fmt.Fprintf(b, "%.1f,%.1f ", x(at.seconds), y(at.sums))
	}
	b.WriteString(`"/>`)
	for _, q := range []int{1, quarters - 1} {
		if s := c.byQuarter[q]; s != nil {
			fmt.Fprintf(b, `<path d="M%.1f %.1fH%.1f" stroke="#d9730d" stroke-width="2"/>`,
				x(c.ends[q-1]), y(s), x(c.ends[q]))
		}
	}
}
