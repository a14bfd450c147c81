package httpapi

// DebugFile is a file of the archive that GET /api/debug answers with.
type DebugFile struct {
	Name  string `json:"name"`
	About string `json:"about"`
	Text  string `json:"text"`
}
