package doctor

import "slices"

// OldStore is a damaged store that a node has given up in order to replace itself.
type OldStore struct {
	Path       string
	Needed     bool   // its rows are still being handed to the other replicas
	Deleted    bool   // the node needed its space
	Incomplete string // why rows in sound blocks may not have been handed over
}

// oldStores reports the stores that a member has set aside.
func (d *Diagnosis) oldStores(address string, v *Damage) {
	stores := slices.Clone(v.OldStores)
	for _, path := range v.SetAside {
		if !slices.ContainsFunc(stores, func(s OldStore) bool { return s.Path == path }) {
			stores = append(stores, OldStore{Path: path, Incomplete: "the node has no record of a handover"})
		}
	}
	for _, s := range stores {
		finding, advice := s.describe()
		d.check("set-aside", true, Warning, address, finding, advice)
	}
}

func (s OldStore) describe() (finding, advice string) {
	if s.Needed {
		return "is replacing itself, and first hands the readable rows in " + s.Path + " to the other replicas",
			"Keep that folder: it may have the only copy of a write. nodedb jobs shows the progress."
	}
	finding = "has replaced itself, and keeps its damaged store in " + s.Path
	if s.Deleted {
		finding = "has replaced itself, and has deleted its damaged store in " + s.Path + " for lack of disk space"
	}
	advice = "The other replicas have all of its readable rows."
	if s.Incomplete != "" {
		finding += "; not all of its rows are known to be on other replicas: " + s.Incomplete
		advice = "Writes that only this node had, such as recent ones at consistency level ONE, may be missing: repeat them."
	}
	if !s.Deleted {
		advice += " Once nodedb status shows the node as up, delete that folder, and those of the same name in its tablespaces."
	}
	return finding, advice
}
