package load

// DefaultMaxRejects is the command's: a file of which so many rows can't be taken is probably not meant so.
const DefaultMaxRejects = 100
