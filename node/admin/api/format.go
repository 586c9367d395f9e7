package api

import (
	"fmt"
	"strings"
)

// bar draws how far something is.
func bar(done, all int) string {
	const width = 30
	full := width * done / max(all, 1)
	return "[" + strings.Repeat("#", full) + strings.Repeat(".", width-full) + "]"
}

// ListNames joins the first ten names of a list for a message.
func ListNames(list []string) string {
	const most = 10
	if len(list) <= most {
		return strings.Join(list, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(list[:most], ", "), len(list)-most)
}
