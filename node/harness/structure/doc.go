// Package structure tests the structure of the repository: layout, import graph, package comments, sizes, formatting,
// and where errors may be passed by panic. It has only tests, and imports nothing of nodedb. Start reading at
// TestImportGraph.
package structure
