package api

import "time"

// RecentFor is the time that [Traffic] covers.
const RecentFor = 5 * time.Minute

// Usage answers GET /api/usage: what servers and instances use now. A tenant gets only At and the
// tenant's own Instances.
type Usage struct {
	At        time.Time       `json:"at"`
	Nodes     []NodeUsage     `json:"nodes,omitempty"`
	Instances []InstanceUsage `json:"instances"`
	Revisions []RevisionUsage `json:"revisions,omitempty"`
	// Silent names the servers that have not answered. Their figures and instances are missing.
	Silent []string `json:"silent,omitempty"`
	// Partial says that Instances holds only those that changed since the stream's last event.
	Partial bool `json:"partial,omitempty"`
}

// Traffic counts the requests of the last [RecentFor].
type Traffic struct {
	Requests uint64 `json:"requests,omitempty"`
	// Errors are the requests that got a 5xx, from the program or in its place.
	Errors uint64 `json:"errors,omitempty"`
}

// NodeUsage is what a server uses, all its programs included.
type NodeUsage struct {
	ID          string  `json:"id"`
	Name        string  `json:"name"`
	CPU         float64 `json:"cpu"` // processors that are busy
	CPUs        int     `json:"cpus"`
	Memory      Size    `json:"memory"`
	MemoryTotal Size    `json:"memory_total"`
	// Disk and DiskTotal are of the file system of the data directory.
	Disk      Size    `json:"disk"`
	DiskTotal Size    `json:"disk_total"`
	Rate      float64 `json:"rate"` // requests a second
	Traffic
	// CertificateEnds is the earliest end of a certificate that the server uses, other than the
	// cluster's own.
	CertificateEnds time.Time `json:"certificate_ends,omitzero"`
}

// InstanceUsage is what an instance uses.
type InstanceUsage struct {
	Service     string  `json:"service"`
	ID          string  `json:"id"`
	Node        string  `json:"node,omitempty"` // its id
	CPU         float64 `json:"cpu,omitempty"`  // processors that are busy
	Memory      Size    `json:"memory,omitempty"`
	MemoryLimit Size    `json:"memory_limit,omitempty"`
	Disk        Size    `json:"disk,omitempty"`
	Quota       Size    `json:"quota,omitempty"`
	Rate        float64 `json:"rate,omitempty"` // requests a second
	Traffic
	// LastUsed is the time of its last request, if its server has seen one since it started.
	LastUsed time.Time `json:"last_used,omitzero"`
}

// RevisionUsage counts the answers of the instances that ran one revision of a service.
type RevisionUsage struct {
	Service  string `json:"service"`
	Revision uint64 `json:"revision"` // see [Service.Program]
	Traffic
}

// Series answers GET /api/usage/series: the last hours in equal steps, oldest first. A server that
// crashes loses its part.
type Series struct {
	Step   Duration `json:"step"`
	Points []Point  `json:"points"`
	Silent []string `json:"silent,omitempty"` // as in [Usage]
}

// Point is one step of a [Series]. The last one is still growing.
type Point struct {
	At       time.Time `json:"at"` // its beginning
	Requests uint64    `json:"requests,omitempty"`
	Errors   uint64    `json:"errors,omitempty"`
	Wakes    uint64    `json:"wakes,omitempty"`
	// Latency is the mean time to the first byte, in seconds. Slow is its 99th percentile, which
	// single instances lack.
	Latency float64 `json:"latency,omitempty"`
	Slow    float64 `json:"slow,omitempty"`
	CPU     float64 `json:"cpu,omitempty"`
	Memory  Size    `json:"memory,omitempty"`
}

// SeriesQuery chooses a [Series]. Each field narrows it. Without Service and ID, CPU and Memory are
// those of whole servers.
type SeriesQuery struct {
	Service string `json:"service,omitempty"`
	ID      string `json:"id,omitempty"`
	Node    string `json:"node,omitempty"` // its id or name
}
