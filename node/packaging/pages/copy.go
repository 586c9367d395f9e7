package pages

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// Copy copies the named files and folders into a folder, with every file that their links reach, directly or through
// other pages. Files keep their paths, so no link needs rewriting. Copy fails if the result has a dead link.
func Copy(folder string, tree fs.FS, names ...string) error {
	queue := slices.Clone(names)
	copied := map[string]bool{}
	copyFile := func(name string, content []byte) error {
		if copied[name] {
			return nil
		}
		copied[name] = true
		for _, l := range linksOf(name, content) {
			if _, err := fs.Stat(tree, l.file); err == nil { // Check reports the other links.
				queue = append(queue, l.file)
			}
		}
		target := filepath.Join(folder, name)
		if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
			return err
		}
		return os.WriteFile(target, content, 0o644)
	}
	for i := 0; i < len(queue); i++ {
		if err := readFiles(tree, queue[i], copyFile); err != nil {
			return err
		}
	}
	return Check(os.DirFS(folder), ".")
}

// readFiles visits a file, or each file under a folder. It skips the libraries that npm installed for an example.
func readFiles(tree fs.FS, root string, visit func(name string, content []byte) error) error {
	return fs.WalkDir(tree, root, func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && entry.Name() == "node_modules":
			return fs.SkipDir
		case entry.IsDir():
			return nil
		}
		content, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		return visit(name, content)
	})
}
