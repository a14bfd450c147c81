package api

// Capability is one thing that a machine can or can't do, as `ten doctor` shows it.
type Capability struct {
	Name string `json:"name"`
	OK   bool   `json:"ok"`
	// Required says that `ten serve` can't work without it.
	Required bool   `json:"required"`
	Detail   string `json:"detail"`        // what was found
	Fix      string `json:"fix,omitempty"` // what to do about it, when not OK
}
