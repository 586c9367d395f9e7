// Package main is docgen, which writes the licences and the manual of a package. It runs at the root of the checkout:
//
//	docgen licenses FOLDER BINARY    writes THIRD_PARTY_LICENSES.txt from the binary's build information
//	docgen manual FOLDER             copies the manual, and every file that the manual links to
//	docgen links FOLDER              checks the links of an unpacked manual
//
// The binary may be for any platform. Start reading at run.
package main
