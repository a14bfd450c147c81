package api

import "time"

// DataDifference is a path at which a [Leftover] and its instance's present data differ. GET
// /api/instances/{service:id}/diff lists them.
type DataDifference struct {
	// Path is relative to the data directory. One that is not printable UTF-8 is quoted as in Go.
	Path     string    `json:"path"`
	Present  *DataFile `json:"present,omitempty"`  // nil if only the leftover has the path
	Leftover *DataFile `json:"leftover,omitempty"` // nil if only the present data have it
}

// DataFile describes a file in a data directory.
type DataFile struct {
	Type      string    `json:"type"` // "file", "directory" or "link"
	Size      Size      `json:"size"` // of a file
	ChangedAt time.Time `json:"changed_at,omitzero"`
}
