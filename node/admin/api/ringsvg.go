package api

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/dustin/go-humanize"
)

// Radii and widths of the picture, in its own units.
const (
	picture   = 1000.0
	nodesFrom = 215.0
	nodesTo   = 282.0
	racksTo   = 298.0
	dcsTo     = 314.0
	labelsAt  = 323.0
	gap       = 0.004  // between nodes, in turns
	thinnest  = 0.008  // of a node that owns nothing yet, in turns
	lineTurns = 0.0125 // what a label needs
	widest    = 16.0   // of a move
)

// hues are the datacenters' colours: told apart by people who see few colours, too.
var hues = []int{212, 28, 160, 330, 265, 48, 190, 5}

// sector is a node's part of the circle, in turns from the top.
type sector struct {
	*PlanMember
	from, to float64
	fill     string
}

func (s *sector) middle() float64 { return (s.from + s.to) / 2 }

// DrawRing writes the ring as an SVG picture. Each node is a sector as wide as its ownership, in the colour of its
// datacenter and the shade of its rack. The streams between nodes are drawn inside the ring.
func DrawRing(w io.Writer, p *RingPlan) error {
	var b bytes.Buffer
	sectors, legend := p.sectors()
	height := picture + 40 + 26*float64(len(legend))
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %g %g" font-family="system-ui, sans-serif" font-size="15" fill="#1b2430">`+"\n", picture, height)
	fmt.Fprintf(&b, `<title>Ring of %s</title><rect width="100%%" height="100%%" fill="#fff"/>`+"\n", escaped(p.Cluster))
	fmt.Fprintf(&b, `<text x="30" y="44" font-size="24" font-weight="600">%s</text><text x="30" y="70" fill="#56616f">%s</text>`+"\n", escaped(shortened(p.Cluster, 60)), escaped(p.summary()))
	fmt.Fprintf(&b, `<g transform="translate(%g %g)">`+"\n", picture/2, picture/2+40)
	at := map[string]*sector{}
	for i := range sectors {
		s := &sectors[i]
		at[s.Address] = s
		fmt.Fprintf(&b, `<path d="%s" fill="%s"><title>%s, %s, %s: %s</title></path>`+"\n", arc(nodesFrom, nodesTo, s.from, s.to), s.fill, escaped(s.Address), escaped(s.DC), escaped(s.Rack), percent(s.Before))
	}
	bands(&b, sectors)
	labels(&b, sectors, p.moves())
	drawFlows(&b, p, at)
	b.WriteString("</g>\n")
	for i, line := range legend {
		y := picture + 46 + 26*float64(i)
		fmt.Fprintf(&b, `<rect x="30" y="%g" width="16" height="16" rx="3" fill="%s"/><text x="56" y="%g">%s</text>`+"\n", y, line.fill, y+13, escaped(line.text))
	}
	b.WriteString("</svg>\n")
	_, err := w.Write(b.Bytes())
	return err
}

type legendLine struct{ fill, text string }

// sectors shares the circle out, and names the colours.
func (p *RingPlan) sectors() (list []sector, legend []legendLine) {
	members := p.byPlace()
	sum := 0.0
	for _, m := range members {
		sum += max(m.Before, thinnest)
	}
	turn, dcs, rack := 0.0, -1, 0
	for i, m := range members {
		fresh := i == 0 || members[i-1].DC != m.DC
		switch {
		case fresh:
			dcs, rack = dcs+1, 0
		case members[i-1].Rack != m.Rack:
			rack++
		}
		width := max(m.Before, thinnest) / sum
		s := sector{PlanMember: m, from: turn, to: turn + width, fill: fmt.Sprintf("hsl(%d 62%% %d%%)", hues[dcs%len(hues)], 42+rack%4*9)}
		if fresh || members[i-1].Rack != m.Rack {
			legend = append(legend, legendLine{s.fill, ""})
			if len(legend) > 12 {
				legend = legend[:12]
			}
		}
		if k := len(legend) - 1; legend[k].fill == s.fill {
			legend[k].text = shortened(m.DC, 40) + ", " + shortened(m.Rack, 40)
		}
		list, turn = append(list, s), turn+width
	}
	return list, legend
}

// bands draws racks and datacenters around the nodes.
func bands(b *bytes.Buffer, sectors []sector) {
	for _, band := range []struct {
		from, to float64
		name     func(*sector) string
		fill     string
	}{
		{nodesTo + 4, racksTo, func(s *sector) string { return s.DC + ", " + s.Rack }, "#aab4c0"},
		{racksTo + 4, dcsTo, func(s *sector) string { return s.DC }, "#56616f"},
	} {
		for i := 0; i < len(sectors); {
			k := i
			for k < len(sectors) && band.name(&sectors[k]) == band.name(&sectors[i]) {
				k++
			}
			fmt.Fprintf(b, `<path d="%s" fill="%s"><title>%s</title></path>`+"\n", arc(band.from, band.to, sectors[i].from, sectors[k-1].to), band.fill, escaped(band.name(&sectors[i])))
			i = k
		}
	}
}

// labels names the nodes that have room for it.
func labels(b *bytes.Buffer, sectors []sector, moves bool) {
	last := -1.0
	for i := range sectors {
		s := &sectors[i]
		if s.middle()-last < lineTurns || s.middle() > 1-lineTurns/2 && len(sectors) > 1 {
			continue
		}
		last = s.middle()
		text := s.Address + "  " + percent(s.Before)
		if moves && math.Abs(s.After-s.Before) >= 0.0005 {
			text += " → " + percent(s.After)
		}
		angle, anchor := 360*last-90, "start"
		if last > 0.5 {
			angle, anchor = angle+180, "end"
		}
		x, y := point(labelsAt, last)
		fmt.Fprintf(b, `<text transform="translate(%.1f %.1f) rotate(%.1f)" text-anchor="%s" dy="0.35em" font-size="12">%s</text>`+"\n", x, y, angle, anchor, escaped(text))
	}
}

// drawFlows draws what moves, the widest for the most bytes, in the colour of who takes it.
func drawFlows(b *bytes.Buffer, p *RingPlan, at map[string]*sector) {
	most := uint64(1)
	for _, f := range p.Flows {
		most = max(most, f.Bytes)
	}
	for _, f := range p.Flows {
		from, to := at[f.From], at[f.To]
		if from == nil || to == nil {
			continue
		}
		x, y := point(nodesFrom-6, from.middle())
		u, v := point(nodesFrom-10, to.middle())
		fmt.Fprintf(b, `<path d="M%.1f %.1fQ0 0 %.1f %.1f" fill="none" stroke="%s" stroke-width="%.1f" stroke-opacity="0.45"><title>%s → %s: %s</title></path><circle cx="%.1f" cy="%.1f" r="5" fill="%s"/>`+"\n",
			x, y, u, v, to.fill, 1+(widest-1)*float64(f.Bytes)/float64(most), escaped(f.From), escaped(f.To), humanize.IBytes(f.Bytes), u, v, to.fill)
	}
}

// point is a place on a circle, so many turns from the top.
func point(radius, turns float64) (x, y float64) {
	sin, cos := math.Sincos(2 * math.Pi * turns)
	return radius * sin, -radius * cos
}

// arc is the outline of a part of a ring.
func arc(inner, outer, from, to float64) string {
	if to-from > gap*2 && to-from < 1 {
		from, to = from+gap/4, to-gap/4
	}
	to = min(to, from+0.9999) // a whole turn would end where it begins
	large := 0
	if to-from > 0.5 {
		large = 1
	}
	a, c := point(outer, from)
	d, e := point(outer, to)
	f, g := point(inner, to)
	h, i := point(inner, from)
	return fmt.Sprintf("M%.2f %.2fA%g %g 0 %d 1 %.2f %.2fL%.2f %.2fA%g %g 0 %d 0 %.2f %.2fZ", a, c, outer, outer, large, d, e, f, g, inner, inner, large, h, i)
}

// escaped makes any text safe in a picture.
func escaped(text string) string {
	var b strings.Builder
	_ = xml.EscapeText(&b, []byte(text)) // a Builder takes all
	return b.String()
}

func shortened(text string, most int) string {
	if r := []rune(text); len(r) > most {
		return string(r[:most-1]) + "…"
	}
	return text
}
