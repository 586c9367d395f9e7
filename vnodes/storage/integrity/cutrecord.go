package integrity

import (
	"context"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A cut removes much more than the damaged block: the same tokens in all other files, and in the memtable. This node may
// have the only copy of some of those rows. So a cut first takes a checkpoint of its spans, from which Salvage moves all
// that is readable back. A system entry describes the cut until its spans are regained:
//
//	cut/CHECKPOINT | cutRecord, as a MessagePack map |
//
// Release 0.7.0 ignores these entries, and takes checkpoints without them.
const (
	// SalvagePrefix begins the names of these checkpoints in Options.SalvageDir. A number follows.
	SalvagePrefix = ".salvage-"
	cutPrefix     = "cut/"
)

// cutRecord describes one cut.
type cutRecord struct {
	name string // of its checkpoint

	Lost     []lostspan.Span // the lost spans that it accounts for
	Removed  []lostspan.Span // the parts of them that were removed, and that the checkpoint has
	Holes    []hole          // what the checkpoint lacks
	Salvaged bool
}

func (in *Integrity) saveCut(c *cutRecord) error {
	value, err := msgpack.Marshal(c)
	if err != nil {
		return err
	}
	return in.PutSystem(storeapi.Pair{Key: cutPrefix + c.name, Value: value})
}

func (in *Integrity) cuts() (cuts []*cutRecord, err error) {
	scan := in.ScanSystem(cutPrefix, func(key string, value []byte) bool {
		c := &cutRecord{}
		err = msgpack.Unmarshal(value, c)
		c.name, cuts = strings.TrimPrefix(key, cutPrefix), append(cuts, c)
		return err == nil
	})
	return cuts, errors.Join(scan, err)
}

func (in *Integrity) checkpointOf(c *cutRecord) string { return in.FS.PathJoin(in.salvageDir, c.name) }

// AllCuts is cuts with the checkpoints that have no record. Such a checkpoint may be of any age, and of other spans, so
// all its rows are doubtful. REQUIRES: Integrity.mu.
func (in *Integrity) AllCuts() ([]*cutRecord, error) {
	cuts, err := in.cuts()
	if err != nil || in.salvageDir == "" {
		return cuts, err
	}
	names, err := in.FS.List(in.salvageDir)
	if errors.Is(err, os.ErrNotExist) {
		return cuts, nil
	}
	for _, name := range slices.Sorted(slices.Values(names)) {
		if !strings.HasPrefix(name, SalvagePrefix) || hasCut(cuts, name) {
			continue
		}
		c := &cutRecord{name: name}
		// The format file is written last. Without it, the cut never happened.
		if _, absent := in.FS.Stat(in.FS.PathJoin(in.checkpointOf(c), storefile.FormatFile)); !errors.Is(absent, os.ErrNotExist) {
			lost := in.Loss().Spans
			c.Lost, c.Removed, c.Holes = lost, lost, []hole{{Spans: lost}}
		}
		cuts = append(cuts, c)
	}
	return cuts, err
}

func hasCut(cuts []*cutRecord, name string) bool {
	return slices.ContainsFunc(cuts, func(c *cutRecord) bool { return c.name == name })
}

// keepForSalvage takes the checkpoint of a cut, and records the cut. REQUIRES: Integrity.mu and all stripes.
func (in *Integrity) keepForSalvage(ctx context.Context, damage []Damage, spans []lostspan.Span) error {
	if in.salvageDir == "" {
		return nil
	}
	earlier, err := in.AllCuts()
	c := &cutRecord{Lost: spans}
	for n := 1; c.name == "" || hasCut(earlier, c.name); n++ {
		c.name = SalvagePrefix + strconv.Itoa(n)
	}
	for _, d := range damage {
		if d.File != "" {
			err = errors.Join(err, StandIn(in.FS.FS, in.FS.PathJoin(in.Dir, in.FS.PathBase(d.File))))
		}
		if d.table == nil && d.blob == nil { // no scrub of the checkpoint would find it
			c.Holes = append(c.Holes, hole{Spans: d.Spans})
		}
		if in.Offline && hasManyTokens(d) {
			d.Spans = d.blob.tokens
		}
		c.Removed = append(c.Removed, d.Spans...)
	}
	if err := errors.Join(err, disk.MakeDir(in.FS.FS, in.salvageDir), in.Flush(ctx)); err != nil {
		return err
	}
	if err = in.CheckpointSpans(in.checkpointOf(c), spans); err == nil {
		return in.saveCut(c)
	}
	manifest, _ := in.FS.Witness.Manifest() // a checkpoint needs the manifest, and every file of the spans
	in.Suspects.Add(storefile.ManifestName(manifest), false)
	if link, ok := errors.AsType[*os.LinkError](err); ok {
		in.Suspects.Add(link.Old, false)
	}
	return err
}

// openCuts returns the present Loss, and the cuts that it concerns. It deletes what is left of the others.
func (in *Integrity) openCuts() (loss *lostspan.Loss, open []*cutRecord, _ error) {
	in.mu.Lock() // no cut is under way
	defer in.mu.Unlock()
	loss = in.Loss()
	cuts, err := in.AllCuts()
	for i := 0; err == nil && i < len(cuts); i++ {
		if slices.ContainsFunc(cuts[i].Lost, loss.Includes) {
			open = append(open, cuts[i])
		} else {
			err = in.forgetCut(cuts[i])
		}
	}
	return loss, open, err
}

// forgetCut deletes a cut whose spans are regained. Rows are still withheld where this node is no replica any more.
func (in *Integrity) forgetCut(c *cutRecord) error {
	for _, s := range c.Lost {
		if in.Loss().Concerns(s.Storage) {
			continue
		}
		if err := in.DropWithheld(s.Storage, lostspan.WholeTable(s.Storage).Range()); err != nil {
			return err
		}
	}
	if err := in.FS.RemoveAll(in.checkpointOf(c)); err != nil {
		return err
	}
	return in.PutSystem(storeapi.Pair{Key: cutPrefix + c.name})
}
