package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
)

// This file is nodedb undrop: a backup of the nodes' automatic snapshots to a temporary folder, and its restore.

// Dropped is the copy that the nodes have kept of what one statement deleted.
type Dropped struct {
	ID        string    `json:"id"`
	Snapshot  string    `json:"snapshot"`
	Shortened bool      `json:"shortened"` // the statement was an ALTER TABLE with a shorter keep
	Tables    []string  `json:"tables"`    // their full names
	Expires   time.Time `json:"expires,omitzero"`

	stored  []string // the tables, as KEYSPACE.TABLE
	lacking []string // the addresses of the members that have no such copy, or are down
}

// has reports whether the copy has a table, or a table of a keyspace or database.
func (d *Dropped) has(name string) bool {
	return slices.ContainsFunc(d.stored, func(table string) bool {
		keyspace, _, _ := strings.Cut(table, ".")
		database, _ := dbname.Split(keyspace)
		return name == table || name == keyspace || name == database
	})
}

// ListDropped returns the copies that the members which are up have, the oldest first.
func ListDropped(ctx context.Context, n remote.Node) ([]Dropped, error) {
	ring, err := remote.Get[api.Status](ctx, n, "/v1/ring")
	if err != nil {
		return nil, err
	}
	var members []string
	byName := map[string]map[string]*snapshot.Snapshot{} // and by address
	for _, m := range ring.Nodes {
		if m.State == "removing" {
			continue
		}
		members = append(members, m.Address)
		if m.State == "down" {
			continue
		}
		has, err := remote.Get[api.Snapshots](ctx, n.Member(&ring, &m), "/v1/snapshots")
		if err != nil {
			return nil, err
		}
		for i := range has.Snapshots {
			s := &has.Snapshots[i]
			automatic := strings.HasPrefix(s.Name, snapshot.DroppedPrefix) || strings.HasPrefix(s.Name, snapshot.ShortenedPrefix)
			if !automatic || s.HostID != m.HostID {
				continue
			}
			if byName[s.Name] == nil {
				byName[s.Name] = map[string]*snapshot.Snapshot{}
			}
			byName[s.Name][m.Address] = s
		}
	}
	list := []Dropped{}
	for _, byAddress := range byName {
		d, err := droppedOf(byAddress, members)
		if err != nil {
			return nil, err
		}
		list = append(list, d)
	}
	slices.SortFunc(list, func(a, b Dropped) int { return strings.Compare(a.ID+a.Snapshot, b.ID+b.Snapshot) })
	return list, nil
}

// droppedOf describes the snapshots of one name. The earliest counts, because a node that was down takes its snapshot
// late, and may put the tables of several statements into it.
func droppedOf(byAddress map[string]*snapshot.Snapshot, members []string) (Dropped, error) {
	var first *snapshot.Snapshot
	for _, s := range byAddress {
		if first == nil || s.Taken.Before(first.Taken) {
			first = s
		}
	}
	st, err := decodeState(first.State)
	if err != nil {
		return Dropped{}, fmt.Errorf("snapshot %s of %s: %w", first.Name, first.Address, err)
	}
	d := Dropped{
		ID: first.Taken.UTC().Format(idLayout), Snapshot: first.Name, Expires: first.Expires, stored: first.Tables,
		Shortened: strings.HasPrefix(first.Name, snapshot.ShortenedPrefix),
	}
	for _, name := range first.Tables {
		d.Tables = append(d.Tables, st.Catalog.FullName(name))
	}
	for _, address := range members {
		if s := byAddress[address]; s == nil || !slices.Equal(s.Tables, first.Tables) {
			d.lacking = append(d.lacking, address)
		}
	}
	return d, nil
}

// orSchema reads a name as DATABASE.SCHEMA if only that has a copy, and returns the schema's keyspace then.
func orSchema(all []Dropped, name string) string {
	isKept := func(name string) bool { return slices.ContainsFunc(all, func(d Dropped) bool { return d.has(name) }) }
	database, schema, ok := strings.Cut(name, ".")
	if ok && schema != dbname.Public && !isKept(name) && isKept(dbname.Keyspace(database, schema)) {
		return dbname.Keyspace(database, schema)
	}
	return name
}

// chooseDropped returns the newest copy of each name, or the copy with an ID. The notes mention older copies.
// It replaces the names of schemas in o by those of their keyspaces.
func chooseDropped(all []Dropped, o *RestoreOptions) (chosen []Dropped, notes []string, _ error) {
	if o.ID != "" {
		all = slices.DeleteFunc(all, func(d Dropped) bool { return d.ID != o.ID })
		if len(all) == 0 {
			return nil, nil, fmt.Errorf("no node has a copy with the ID %s: nodedb undrop without a name lists the copies", o.ID)
		}
		if len(o.Tables) == 0 {
			return all, nil, nil
		}
	}
	o.Tables = slices.Clone(o.Tables)
	for i, given := range o.Tables {
		name := orSchema(all, given)
		o.Tables[i] = name
		copies := slices.DeleteFunc(slices.Clone(all), func(d Dropped) bool { return !d.has(name) })
		if len(copies) == 0 {
			return nil, nil, fmt.Errorf("no node has a copy of %s: nodedb undrop without a name lists the copies. "+
				"If it has expired, or auto_snapshot was off, restore a backup", given)
		}
		newest := copies[len(copies)-1]
		if len(copies) > 1 {
			notes = append(notes, fmt.Sprintf("Copy %s is the newest of %d. Choose another with --id.", newest.ID, len(copies)))
		}
		if !slices.ContainsFunc(chosen, func(d Dropped) bool { return d.Snapshot == newest.Snapshot }) {
			chosen = append(chosen, newest)
		}
	}
	return chosen, notes, nil
}

// Undrop is Destination.Restore from the copies that the nodes have kept. o has an ID of ListDropped, or tables, or both.
func Undrop(ctx context.Context, n remote.Node, o RestoreOptions) (s Summary, advice []string, err error) {
	all, err := ListDropped(ctx, n)
	if err != nil {
		return s, nil, err
	}
	chosen, notes, err := chooseDropped(all, &o)
	if err != nil {
		return s, nil, err
	}
	dir, err := os.MkdirTemp(o.Scratch, "nodedb-undrop-")
	if err != nil {
		return s, nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	d, err := OpenDestination(dir)
	if err != nil {
		return s, nil, err
	}
	for _, c := range chosen {
		if c.Shortened && o.As == "" {
			return s, nil, fmt.Errorf("%s accepts no points in its expired windows: restore them into a new table with --as", c.Tables[0])
		}
		if err := d.fetchDropped(ctx, n, &c, &o); err != nil {
			return s, nil, fmt.Errorf("cannot fetch the copy of %.200s: %w", strings.Join(c.Tables, ", "), err)
		}
	}
	s, advice, err = d.Restore(ctx, n, o)
	s.Notes = append(notes, s.Notes...)
	return s, advice, err
}

// fetchDropped backs a copy up under the copy's ID, by which a repeated command completes an interrupted restore.
func (d Destination) fetchDropped(ctx context.Context, n remote.Node, c *Dropped, o *RestoreOptions) error {
	taken, err := d.Take(ctx, n, TakeOptions{
		Snapshot: c.Snapshot, Without: c.lacking, Plain: true, Scratch: o.Scratch, Throttle: o.Throttle,
	})
	if err != nil && len(c.lacking) > 0 {
		return fmt.Errorf("these nodes are down or lack it, and were excluded: %s; %w", api.ListNames(c.lacking), err)
	}
	if err != nil {
		return err
	}
	if len(taken.Missing) > 0 {
		return fmt.Errorf("it lacks %s", strings.Join(taken.Missing, "; "))
	}
	m, err := load(ctx, d.store, taken.ID)
	if err != nil {
		return err
	}
	if err := d.store.Remove(ctx, manifestName(m.ID)); err != nil {
		return err
	}
	m.ID = c.ID
	return m.save(ctx, d.store)
}
