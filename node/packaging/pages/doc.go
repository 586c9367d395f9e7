// Package pages checks the links of Markdown pages, and copies pages together with the files that they link to.
// Start reading at Copy.
package pages
