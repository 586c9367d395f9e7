// Package xlsx reads and writes the stored values of Excel workbooks as streams, without temporary files. It may import
// vnodes/base/budget. Start reading at Book.
package xlsx

import (
	"archive/zip"
	"bufio"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// A workbook may expand to MaxExpansion times its size, or to FreeExpansion bytes. Real ones expand 5 to 30 times.
const (
	MaxExpansion  = 200
	FreeExpansion = 64 << 20
)

// What is charged beside the bytes of texts.
const (
	itemCost   = 48       // a shared string or a style, in a slice that grows
	entryCost  = 256      // a sheet, a relationship or a number format
	parserCost = 24 << 20 // the parser's memory for a tag of MaxTextBytes that is all attributes
)

// A zip is a workbook if it has one of these files. RootPart names the main part, which is usually MainPart.
const MainPart, RootPart = "xl/workbook.xml", "_rels/.rels"

// ErrDamaged is in the error for a file that breaks the format.
var ErrDamaged = errors.New("the workbook is damaged")

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s; copy or save it again", ErrDamaged, fmt.Sprintf(format, args...))
}

// Sheet is a worksheet of a Book.
type Sheet struct {
	Name   string
	Hidden bool
	part   string
}

// Book is an open workbook. It holds the shared strings and the kind of each style; sheets are read as streams.
//
// Invariants:
//  1. Memory that is kept, and whose size the file decides, is charged to the context's account; held is the sum.
//  2. Nothing recurses, no goroutine is started, and nothing is written to disk.
//
// Rejected: excelize. It unpacks whole parts into memory or the temporary folder, and returns values as displayed.
type Book struct {
	Sheets []Sheet

	ctx      context.Context
	account  *budget.Account
	held     int64
	files    map[string]*zip.File // by name in lower case
	main     string               // the part that lists the sheets
	strings  []string
	styles   []style
	from1904 bool
}

// Open reads what the sheets of a workbook share. size is that of the zip. The caller must close the book.
func Open(ctx context.Context, z *zip.Reader, size int64) (*Book, error) {
	b := &Book{ctx: ctx, account: budget.From(ctx), files: map[string]*zip.File{}, main: MainPart}
	if err := b.open(z, size); err != nil {
		b.Close()
		return nil, err
	}
	return b, nil
}

// Close releases the book's memory, and that of its rows.
func (b *Book) Close() {
	b.account.Release(b.held)
	b.held, b.strings, b.styles = 0, nil, nil
}

func (b *Book) charge(bytes int) error {
	if err := b.account.Charge(int64(bytes)); err != nil {
		return fmt.Errorf("unpacking the workbook: %w", err)
	}
	b.held += int64(bytes)
	return nil
}

func (b *Book) open(z *zip.Reader, size int64) (err error) {
	defer budget.Recover(&err, "opening a workbook")
	room, largest := uint64(max(FreeExpansion, MaxExpansion*size)), uint64(0)
	for _, f := range z.File { // package zip fails a file that is longer than it says
		if f.UncompressedSize64 > room {
			return fmt.Errorf("the workbook expands to more than the limit of %d times its size: save the sheet as CSV",
				MaxExpansion)
		}
		room -= f.UncompressedSize64
		largest = max(largest, f.UncompressedSize64)
		b.files[strings.ToLower(strings.ReplaceAll(f.Name, `\`, "/"))] = f
	}
	if err := b.charge(int(min(largest, MaxTextBytes)) * (parserCost / MaxTextBytes)); err != nil {
		return err
	}
	sheets, shared, err := b.readRelationships()
	if err != nil {
		return err
	}
	if err := b.readSheets(sheets); err != nil {
		return err
	}
	if err := b.readStyles(shared["styles"]); err != nil {
		return err
	}
	return b.readStrings(shared["sharedStrings"])
}

func (b *Book) openPart(name string) (*part, error) {
	f := b.files[strings.ToLower(name)]
	if f == nil {
		return nil, damaged("%.60s is missing", name)
	}
	file, err := f.Open()
	if err != nil {
		return nil, damaged("%.60s: %v", name, err)
	}
	p := &part{book: b, name: name, file: file, in: bufio.NewReader(file)}
	p.decoder = xml.NewDecoder(p)
	return p, nil
}

// scan visits the elements of a part. A part that is missing has none.
func (b *Book) scan(name string, visit func(*part, xml.StartElement) error) error {
	if b.files[strings.ToLower(name)] == nil {
		return nil
	}
	p, err := b.openPart(name)
	if err != nil {
		return err
	}
	defer p.close()
	return p.each(func(e xml.StartElement) error { return visit(p, e) })
}

// readRelationships returns the parts of worksheets by their ids, and other parts by their types.
func (b *Book) readRelationships() (sheets, shared map[string]string, err error) {
	sheets = map[string]string{}
	err = b.scan(RootPart, func(_ *part, e xml.StartElement) error {
		if path.Base(attribute(e, "Type")) == "officeDocument" {
			b.main = path.Clean("/" + attribute(e, "Target"))[1:]
		}
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	folder, name := path.Split(b.main)
	shared = map[string]string{"styles": folder + "styles.xml", "sharedStrings": folder + "sharedStrings.xml"}
	err = b.scan(folder+"_rels/"+name+".rels", func(_ *part, e xml.StartElement) error {
		id, kind, target := attribute(e, "Id"), path.Base(attribute(e, "Type")), attribute(e, "Target")
		if !strings.HasPrefix(target, "/") {
			target = "/" + folder + target
		}
		target = path.Clean(target)[1:]
		if shared[kind] != "" {
			shared[kind] = target
		} else if kind == "worksheet" {
			sheets[id] = target
		} else {
			sheets[id] = "" // a chart, for example
		}
		return b.charge(entryCost + len(id) + len(target))
	})
	return sheets, shared, err
}

func (b *Book) readSheets(parts map[string]string) error {
	taken := map[string]bool{}
	return b.scan(b.main, func(_ *part, e xml.StartElement) error {
		if e.Name.Local == "workbookPr" && attribute(e, "date1904") != "" {
			b.from1904, _ = strconv.ParseBool(attribute(e, "date1904"))
		}
		if e.Name.Local != "sheet" {
			return nil
		}
		name, state := unescape(attribute(e, "name")), attribute(e, "state")
		part, known := parts[attribute(e, "id")]
		part = strings.ToLower(part)
		hidden := state != "" && state != "visible"
		switch {
		case part == "" && (known || hidden):
			return nil
		case part == "" || taken[part]:
			return damaged("the sheet %.60q has no content of its own", name)
		}
		taken[part] = true
		b.Sheets = append(b.Sheets, Sheet{Name: name, Hidden: hidden, part: part})
		return b.charge(entryCost + len(name))
	})
}

func (b *Book) readStyles(name string) error {
	custom := map[int]style{}
	return b.scan(name, func(p *part, e xml.StartElement) error {
		switch e.Name.Local {
		case "dxfs": // conditional formats have number formats too
			return p.skip()
		case "numFmt":
			id, _ := strconv.Atoi(attribute(e, "numFmtId"))
			custom[id] = styleOfCode(attribute(e, "formatCode"))
			return b.charge(entryCost)
		case "cellXfs":
			return p.each(func(e xml.StartElement) error {
				if e.Name.Local != "xf" {
					return nil
				}
				id, _ := strconv.Atoi(attribute(e, "numFmtId"))
				s, ok := custom[id]
				if !ok {
					s = builtInStyle(id)
				}
				b.styles = append(b.styles, s)
				return b.charge(itemCost)
			})
		}
		return nil
	})
}

func (b *Book) readStrings(name string) error {
	return b.scan(name, func(p *part, e xml.StartElement) error {
		if e.Name.Local != "si" {
			return nil
		}
		text, err := p.richText()
		if err != nil {
			return err
		}
		b.strings = append(b.strings, text)
		return b.charge(itemCost + len(text))
	})
}

// Verify checks a sheet against its checksum, which reading its rows does only after the last one.
func (b *Book) Verify(s Sheet) error {
	p, err := b.openPart(s.part)
	if err != nil {
		return err
	}
	defer p.close()
	for b.ctx.Err() == nil {
		if _, err := io.CopyN(io.Discard, p.file, 1<<20); err == io.EOF {
			return nil
		} else if err != nil {
			return damaged("%.60s: %v", s.part, err)
		}
	}
	return b.ctx.Err()
}
