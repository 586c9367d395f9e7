package integrity

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storage/wal"
	"github.com/nodedb/nodedb/vnodes/storage/witness"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// The kinds of Pebble's markers: empty files whose names hold a value.
const (
	manifestMarker = "manifest"
	formatMarker   = "format-version"
)

// inspection compares a locked directory with its witness file, before Pebble opens it. It changes nothing unless all
// checks pass, or it is a step of Rescue. SSTables and blob files are not its concern: the manifest lists them, and they
// have checksums.
type inspection struct {
	*core.Options
	fs     vfs.FS   // the guardFS
	names  []string // of the directory, sorted
	desc   *pebble.DBDesc
	values witness.Values // of the witness file; the checks bring them up to date

	manifest []byte // the content of the current one
	firstLog uint64 // older WALs are obsolete
	fixes    []fix
	rescue   *Rescuer // nil outside of a rescue
}

// fix writes a file again whose content is known.
type fix struct {
	file string
	do   func() error
}

// Inspect returns ErrCorrupt if a store is damaged or incomplete, and otherwise what its witness file is to say.
func Inspect(o *core.Options, p *pebble.Options, r *Rescuer) (_ witness.Values, err error) {
	in := &inspection{Options: o, fs: p.FS, rescue: r}
	if in.names, err = in.fs.List(o.Dir); err != nil {
		return nil, fmt.Errorf("storage: %w", err)
	}
	slices.Sort(in.names)
	records, err := in.read(witness.FileName)
	if err != nil && !errors.Is(err, storeapi.ErrCorrupt) {
		return nil, err
	}
	in.values = witness.Decode(records)
	if !slices.ContainsFunc(in.names, followsFirstMarker) {
		return in.begin()
	}
	unwitnessed, exact := in.values.NewestManifest() == 0, in.values[witness.Format] > 0
	if err := in.checkFormat(); err != nil {
		return nil, err
	}
	if r == nil && slices.Contains(in.names, rescueFile) {
		return nil, in.corrupt(rescueFile, "shows that a repair was interrupted")
	}
	if in.desc, err = pebble.Peek(o.Dir, in.fs); err != nil {
		return nil, fmt.Errorf("storage: read the markers in %s: %w", o.Dir, err)
	}
	if err := in.checkManifest(exact); err != nil {
		return nil, err
	}
	if err := errors.Join(in.checkLogs(), in.checkFormatMarker(), in.checkOptions(p)); err != nil {
		return nil, err
	}
	if unwitnessed && in.desc.OptionsFilename != "" && !o.Still {
		o.Logger.Warn("storage: the witness file is missing or damaged, so this start cannot verify that the commit log "+
			"is complete; writing the file again", "file", in.path(witness.FileName))
	}
	for _, f := range in.fixes {
		o.Logger.Warn("storage: a file is missing, damaged or outdated; writing it again, with no loss of data",
			"file", in.path(f.file))
		if err := f.do(); err != nil {
			return nil, fmt.Errorf("storage: write %s: %w", in.path(f.file), err)
		}
	}
	return in.values, in.refreshManifestCopy()
}

// followsFirstMarker reports whether a file proves that the directory has had a durable manifest marker.
func followsFirstMarker(name string) bool {
	_, logOrManifest := witness.SubjectOf(name)
	return logOrManifest && name != storefile.ManifestName(1) || storefile.IsData(name) || name == witness.FileName ||
		name == core.SealKeeperFile || strings.HasPrefix(name, "marker.") || strings.HasPrefix(name, "OPTIONS-")
}

// begin prepares a directory that is new, or whose first start crashed before it could store anything.
func (in *inspection) begin() (witness.Values, error) {
	for _, sibling := range in.Siblings {
		dir := in.fs.PathJoin(in.fs.PathDir(in.Dir), sibling)
		if info, err := in.fs.Stat(dir); err == nil && !info.IsDir() {
			return nil, in.corrupt("", "is missing or empty, but %s shows that a node has run here", dir)
		}
		names, err := in.fs.List(dir)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, fmt.Errorf("storage: %w", err)
		}
		if slices.ContainsFunc(names, func(name string) bool { return name != "lost+found" && name[0] != '.' }) {
			return nil, in.corrupt("", "is missing or empty, but the files in %s show that a node has run here", dir)
		}
	}
	format, err := storefile.CheckFormat(in.fs, in.Dir)
	return witness.Values{witness.Format: int64(format)}, err
}

func (in *inspection) path(name string) string { return in.fs.PathJoin(in.Dir, name) }

func (in *inspection) corrupt(name, format string, args ...any) error {
	return fmt.Errorf("%w: %s %s", storeapi.ErrCorrupt, in.path(name), fmt.Sprintf(format, args...))
}

// read returns a file's content. The error is ErrCorrupt if the file is missing, or a sector or its encryption header
// is damaged.
func (in *inspection) read(name string) ([]byte, error) {
	b, err := storefile.ReadWhole(in.fs, in.path(name))
	if errors.Is(err, os.ErrNotExist) {
		return nil, in.corrupt(name, "is missing")
	}
	if errors.Is(err, syscall.EIO) {
		return nil, in.corrupt(name, "cannot be read: %v", err)
	}
	if err != nil {
		return nil, fmt.Errorf("storage: read %s: %w", in.path(name), err)
	}
	return b, nil
}

// newest returns the highest number among the directory's WALs or manifests, or 0.
func (in *inspection) newest(isWanted func(witness.Subject) bool) (number uint64) {
	for _, name := range in.names {
		if s, ok := witness.SubjectOf(name); ok && isWanted(s) {
			number = max(number, s.Number)
		}
	}
	return number
}

// checkFormat comes first, because the other checks may misread the directory of a newer release.
func (in *inspection) checkFormat() error {
	s, version := witness.Format, 0
	text, err := in.read(storefile.FormatFile)
	if err == nil {
		version, err = storefile.CheckVersion(in.path(storefile.FormatFile), text)
	}
	if known := int(in.values[s]); version < known && (err == nil || errors.Is(err, storeapi.ErrCorrupt)) {
		version, err = storefile.CheckVersion(in.path(witness.FileName), fmt.Append(nil, storefile.FormatPrefix, known))
		in.fixes = append(in.fixes, fix{storefile.FormatFile, func() error { return storefile.WriteFormat(in.fs, in.Dir, known) }})
	}
	in.values[s] = int64(version)
	return err
}

// checkManifest finds the current manifest, and checks that it has all that was synced. exact is false for a witness
// file of release 0.6, which may name a manifest that never became the current one.
func (in *inspection) checkManifest(exact bool) error {
	marked, _ := storefile.ManifestNumber(in.fs.PathBase(in.desc.ManifestFilename)) // 0 without a marker
	number := marked
	if exact {
		number = max(marked, in.values.NewestManifest())
	}
	if number == 0 || number != marked && number < in.newest(witness.Subject.IsManifest) {
		return in.corrupt("marker."+manifestMarker+".*", "is missing or outdated, so the current manifest is unknown")
	}
	current, name := witness.OfManifest(number), storefile.ManifestName(number)
	if number != marked {
		in.fixMarker(manifestMarker, name)
	}
	synced, err := in.readManifest(name, in.values[current])
	if why := err; in.rescue != nil && errors.Is(why, storeapi.ErrCorrupt) {
		if synced, err = in.readManifest(storefile.ManifestCopyName(number), in.values[current]); err != nil {
			return errors.Join(why, err)
		}
		err = in.rescue.replace(in.path(name), in.manifest, why, nil)
	}
	if err != nil {
		return err
	}
	maps.DeleteFunc(in.values, func(s witness.Subject, _ int64) bool {
		return s.IsManifest() || s.IsLog() && s.Number < in.firstLog
	})
	in.values[current] = synced
	return nil
}

// readManifest reads a manifest or its copy, which must have some bytes. It returns how many are known to be synced.
func (in *inspection) readManifest(name string, synced int64) (_ int64, err error) {
	if in.manifest, err = in.read(name); err != nil {
		return synced, err
	}
	if in.newest(witness.Subject.IsLog) == 0 { // a clean stop or a checkpoint, which tear nothing
		synced = max(synced, int64(len(in.manifest)))
	}
	var end int64
	if end, in.firstLog = storefile.ScanManifest(in.manifest); end < synced || end == 0 {
		return synced, in.endsEarly(name, end, synced)
	}
	return synced, nil
}

func (in *inspection) endsEarly(name string, end, synced int64) error {
	return in.corrupt(name, "has no valid record at byte %d, yet %d bytes were synced: acknowledged writes may be lost",
		end, synced)
}

// checkLogs checks that each WAL with unflushed writes is there, and has all that was synced.
func (in *inspection) checkLogs() error {
	logs := maps.Clone(in.values)
	for _, name := range in.names {
		if s, ok := witness.SubjectOf(name); ok {
			logs[s] = in.values[s]
		}
	}
	for _, s := range logs.Subjects() {
		if !s.IsLog() || s.Number < in.firstLog {
			continue
		}
		name := fmt.Sprintf("%06d.log", s.Number)
		synced, err := in.checkLog(name, s)
		if in.rescue != nil && errors.Is(err, storeapi.ErrCorrupt) {
			err = in.rescueLog(name, s, synced, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkLog checks one WAL, and returns how many of its bytes count as synced.
func (in *inspection) checkLog(name string, s witness.Subject) (synced int64, _ error) {
	b, err := in.read(name)
	if err != nil {
		return max(in.values[s], wal.MinBytes), err
	}
	end := wal.End(b, uint32(s.Number))
	synced = max(in.values[s], witness.Furthest(b[end:], s.Number))
	if in.rescue != nil && synced <= int64(end) && s.Number < in.newest(witness.Subject.IsLog) && end == wal.RecordsEnd(b, uint32(s.Number)) {
		synced = int64(len(b)) // it has no trailer, and Pebble accepts a torn end only in the last WAL
	}
	if synced > int64(end) {
		return synced, in.endsEarly(name, int64(end), synced)
	}
	return synced, nil
}

// rescueLog replaces a damaged WAL by its sound records.
func (in *inspection) rescueLog(name string, s witness.Subject, synced int64, why error) error {
	b, err := storefile.ReadSectors(in.fs, in.path(name))
	if err != nil {
		return fmt.Errorf("storage: read %s: %w", in.path(name), err)
	}
	sound, lost := wal.Salvage(b, uint32(s.Number), int(max(synced, witness.Furthest(b, s.Number))))
	in.values[s] = int64(len(sound))
	return in.rescue.replace(in.path(name), sound, why, lost)
}

// checkFormatMarker checks Pebble's format version. A first start writes it before the OPTIONS file.
func (in *inspection) checkFormatMarker() error {
	s := witness.PebbleFormat
	switch version := int64(in.desc.FormatMajorVersion); {
	case version < in.values[s]:
		in.fixMarker(formatMarker, pebble.FormatMajorVersion(in.values[s]).String())
	case version == 0 && (in.desc.OptionsFilename != "" || slices.ContainsFunc(in.names, storefile.IsData)):
		return in.corrupt("marker."+formatMarker+".*", "is missing")
	default:
		in.values[s] = version
	}
	return nil
}

func (in *inspection) fixMarker(kind, value string) {
	in.fixes = append(in.fixes, fix{"marker." + kind + ".*", func() error {
		marker, _, err := atomicfs.LocateMarker(in.fs, in.Dir, kind)
		if err != nil {
			return err
		}
		return errors.Join(marker.Move(value), marker.Close())
	}})
}

// checkOptions empties an OPTIONS file that Pebble would refuse. Pebble writes a new one at each start.
func (in *inspection) checkOptions(p *pebble.Options) error {
	if in.desc.OptionsFilename == "" {
		return nil
	}
	name := in.fs.PathBase(in.desc.OptionsFilename)
	text, err := in.read(name)
	if err != nil && !errors.Is(err, storeapi.ErrCorrupt) {
		return err
	}
	if err != nil || p.CheckCompatibility(in.Dir, string(text)) != nil {
		in.fixes = append(in.fixes, fix{name, func() error {
			f, err := in.fs.Create(in.path(name), vfs.WriteCategoryUnspecified)
			if err != nil {
				return err
			}
			return f.Close()
		}})
	}
	return nil
}

// refreshManifestCopy makes the copy equal to the current manifest, and deletes all other copies.
func (in *inspection) refreshManifestCopy() error {
	if in.CopyManifest = in.CopyManifest || slices.ContainsFunc(in.names, storefile.IsManifestCopy); !in.CopyManifest {
		return nil
	}
	current := storefile.ManifestCopyName(in.values.NewestManifest())
	if b, err := in.read(current); err != nil || !bytes.Equal(b, in.manifest) {
		if err := storefile.WriteWhole(in.FS, in.path(current), in.manifest); err != nil {
			return err
		}
	}
	for _, name := range in.names {
		if storefile.IsManifestCopy(name) && name != current {
			_ = in.FS.Remove(in.path(name)) // the next start tries again
		}
	}
	return nil
}
