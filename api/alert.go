package api

import "time"

// AlertKind names a condition that people are told of.
type AlertKind string

// The kinds of alerts.
const (
	AlertInstanceFailed    AlertKind = "instance_failed"
	AlertServerDown        AlertKind = "server_down"
	AlertQuorumAtRisk      AlertKind = "quorum_at_risk"
	AlertQuorumLost        AlertKind = "quorum_lost"
	AlertDiskFull          AlertKind = "disk_full"
	AlertQuotaFull         AlertKind = "quota_full"
	AlertCertificateEnding AlertKind = "certificate_ending"
	AlertErrorRate         AlertKind = "error_rate"
	AlertRolloutFailed     AlertKind = "rollout_failed"
	AlertReplicaOld        AlertKind = "replica_old"
	AlertBackupOld         AlertKind = "backup_old"
	AlertDataLost          AlertKind = "data_lost"
	AlertInstanceWaiting   AlertKind = "instance_waiting"
	AlertJobFailed         AlertKind = "job_failed"
	// AlertUnwell is any problem of the cluster's health that no other kind tells.
	AlertUnwell AlertKind = "unwell"
)

// AlertKinds lists every kind, the most urgent first.
func AlertKinds() []AlertKind {
	return []AlertKind{
		AlertQuorumLost, AlertDataLost, AlertServerDown, AlertQuorumAtRisk, AlertDiskFull, AlertRolloutFailed, AlertErrorRate,
		AlertInstanceFailed, AlertInstanceWaiting, AlertJobFailed, AlertQuotaFull, AlertCertificateEnding, AlertReplicaOld, AlertBackupOld,
		AlertUnwell,
	}
}

// OfService reports whether alerts of this kind name a service. The others are about servers or the cluster.
func (k AlertKind) OfService() bool {
	switch k {
	case AlertRolloutFailed, AlertErrorRate, AlertInstanceFailed, AlertQuotaFull, AlertReplicaOld:
		return true
	default:
		return false
	}
}

// Alert is a condition that holds. GET /api/alerts lists them.
type Alert struct {
	Kind AlertKind `json:"kind"`
	// Service, ID and Node say what it is about, as far as they apply. Node is a name.
	Service string `json:"service,omitempty"`
	ID      string `json:"id,omitempty"`
	Node    string `json:"node,omitempty"`
	Host    string `json:"host,omitempty"` // of a certificate that the cluster has ordered
	// Problem tells apart the alerts of one kind about one thing, such as "job shop/mail" or "behind".
	Problem string `json:"problem,omitempty"`
	Summary string `json:"summary"` // one sentence
	// Instances is the most that a server which is down has had.
	Instances int       `json:"instances,omitempty"`
	Since     time.Time `json:"since,omitzero"`
}
