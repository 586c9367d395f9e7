package healing

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file says what an operator can do about damage that a node does not heal by itself.

// RepairPrefix begins the names of the folders in AsideFolder that have the files which nodedb scrub has replaced.
const RepairPrefix = "repair-"

// quoted returns a path as one word of a shell.
func quoted(path string) string {
	if plain, _ := regexp.MatchString(`^[\w./:@+=,-]+$`, path); plain { // the pattern is valid
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}

// RepairCommand returns the command that repairs a stopped node's data directory.
func RepairCommand(data string, acceptLoss bool) string {
	command := "nodedb scrub --data " + quoted(data) + " --repair"
	if acceptLoss {
		command += " --accept-data-loss"
	}
	return command
}

// KeyFlag returns what a RepairCommand requires at its end if the node's files are encrypted.
func KeyFlag(c *config.Config) string {
	switch {
	case c.EncryptionKeyFile != "":
		return " --encryption-key-file " + quoted(c.EncryptionKeyFile)
	case c.EncryptionKeyCommand != "": // it may contain a secret
		return " --encryption-key-command COMMAND"
	}
	return ""
}

// Replaceable reports whether a member can be replaced without a loss, provided that all others are up and whole.
func Replaceable(st *metalog.State, self vnodes.HostID) bool {
	return mayReplace(st, self, func(vnodes.HostID) string { return "" }) == nil
}

// StartOver says what remains to be done with a data directory that no repair can open.
func StartOver(fs disk.FS, data string) string {
	for fs.Unwrap() != nil { // the record is not encrypted
		fs = fs.Unwrap()
	}
	r := recordFile{fs: fs, dir: data}
	err := r.load()
	switch others := len(r.get().Peers); {
	case others == 0 && err == nil:
		return "move " + data + " away, start the node, and restore a backup"
	case others == 1:
		return "move " + data + " away, run nodedb recover on the other node, and start this node with --join; " +
			"restore a backup of keyspaces with a replication factor of 1"
	}
	return "move " + data + " away, and start the node with --replace and its own address; " +
		"restore a backup of keyspaces with a replication factor of 1"
}

func (d *Directory) repairCommand(acceptLoss bool) string {
	return RepairCommand(d.config.Data, acceptLoss) + KeyFlag(d.config)
}

// Advise takes the reason for which a node stops or fails to start. If that is damage which requires an operator, it adds
// what to do.
func (d *Directory) Advise(why error) error {
	if !errors.Is(why, storeapi.ErrCorrupt) && !errors.Is(why, errUnhealable) || errors.Is(why, ErrRestart) {
		return why
	}
	fs, data := d.record.fs, d.config.Data
	if _, err := tablespace.Recorded(fs, data); err != nil { // that error has its own advice
		return why
	}
	if names, _ := fs.List(filepath.Join(data, "store")); len(names) <= 1 { // at most the lock file
		return fmt.Errorf("%w\nIf the store's disk is not mounted, mount it. Otherwise %s", why, StartOver(fs, data))
	}
	if !d.Heals() && len(d.record.get().Peers) > 0 { // other replicas may have all; if not, the command says how to go on
		return fmt.Errorf("%w\nTo repair the store, run: %s", why, d.repairCommand(false))
	}
	return fmt.Errorf("%w\nRestore a backup into a new cluster, or give up only the damaged writes with: %s\n"+
		"Without --accept-data-loss, that command shows what would be lost", why, d.repairCommand(true))
}

// waitAdvice is for a node that waits to replace itself.
func (d *Directory) waitAdvice() string {
	return "start the nodes that are down; if one is damaged too or permanently lost, stop this node and give up its " +
		"damaged writes with: " + d.repairCommand(true)
}

// keptFolders divides the paths in AsideFolder into those of replacements and those of repairs.
func keptFolders(paths []string) (stores, repairs []string) {
	for _, path := range paths {
		if strings.HasPrefix(filepath.Base(path), RepairPrefix) {
			repairs = append(repairs, path)
		} else {
			stores = append(stores, path)
		}
	}
	return stores, repairs
}

// fixOf says what to do about damage that stays in a running node for a reason.
func (h *Healer) fixOf(stays []integrity.Damage, why error) string {
	st := h.State()
	onlyCopy := slices.ContainsFunc(stays, func(d integrity.Damage) bool { return mayCutOut(st, h.Self, d) != nil })
	system := slices.ContainsFunc(stays, func(d integrity.Damage) bool { return d.HasSystem })
	switch {
	case onlyCopy || system && !Replaceable(st, h.Self):
		return "Restore a backup into a new cluster, or stop the node and give up only the damaged writes with: " + h.Dir.repairCommand(true)
	case errors.Is(why, errNotYet):
		return "If this lasts, " + h.Dir.waitAdvice()
	case errors.Is(why, storeapi.ErrDiskFull):
		return "Free disk space on the node. It then heals by itself."
	case errors.Is(why, ErrRestart):
		return "No action is required. The node restarts, and replaces itself."
	}
	return "Stop the node, and run: " + h.Dir.repairCommand(false)
}
