package state

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// Version is the format of log entries, their first byte. The rest is JSON: commands,
// one a line.
const Version = 1

// ErrUnreadable is wrapped by the error of a command, or a snapshot, that this build
// can't decode: a newer one wrote it, or it is damaged. Such a node must stop. If it skipped
// a command that others apply, its state would differ from theirs.
var ErrUnreadable = errors.New("written by a newer version, or damaged")

// Command is one change of the state. Exactly one of the pointers is set.
type Command struct {
	// Time is when the command was proposed; it becomes the objects' times.
	Time time.Time `json:"time"`

	InitCluster    *InitCluster    `json:"init_cluster,omitempty"`
	PutService     *PutService     `json:"put_service,omitempty"`
	DeleteService  *DeleteService  `json:"delete_service,omitempty"`
	PutInstance    *PutInstance    `json:"put_instance,omitempty"`
	DeleteInstance *DeleteInstance `json:"delete_instance,omitempty"`
	PutNode        *PutNode        `json:"put_node,omitempty"`
	PutToken       *PutToken       `json:"put_token,omitempty"`
	DeleteToken    *DeleteToken    `json:"delete_token,omitempty"`
	Place          *Place          `json:"place,omitempty"`
	Report         *Report         `json:"report,omitempty"`
	SyncFile       *SyncFile       `json:"sync_file,omitempty"`

	DescribeNode    *DescribeNode    `json:"describe_node,omitempty"`
	SetNode         *SetNode         `json:"set_node,omitempty"`
	NodeStatus      *NodeStatus      `json:"node_status,omitempty"`
	NodeBehind      *NodeBehind      `json:"node_behind,omitempty"`
	DeleteNode      *DeleteNode      `json:"delete_node,omitempty"`
	PutFleet        *PutFleet        `json:"put_fleet,omitempty"`
	DeleteFleet     *DeleteFleet     `json:"delete_fleet,omitempty"`
	EndMove         *EndMove         `json:"end_move,omitempty"`
	PutJoinToken    *PutJoinToken    `json:"put_join_token,omitempty"`
	DeleteJoinToken *DeleteJoinToken `json:"delete_join_token,omitempty"`
	UseJoinToken    *UseJoinToken    `json:"use_join_token,omitempty"`
	PutSecret       *PutSecret       `json:"put_secret,omitempty"`
	PutSealed       *PutSealed       `json:"put_sealed,omitempty"`
	DeleteSealed    *DeleteSealed    `json:"delete_sealed,omitempty"`
	Reseal          *Reseal          `json:"reseal,omitempty"`
	PutRoute        *PutRoute        `json:"put_route,omitempty"`
	DeleteRoute     *DeleteRoute     `json:"delete_route,omitempty"`
	Roll            *Roll            `json:"roll,omitempty"`
	Deploy          *Deploy          `json:"deploy,omitempty"`
	Steer           *Steer           `json:"steer,omitempty"`
	Rollback        *Rollback        `json:"rollback,omitempty"`
	DeployOne       *DeployOne       `json:"deploy_one,omitempty"`
	EndRetired      *EndRetired      `json:"end_retired,omitempty"`
	ChangeRoutes    *ChangeRoutes    `json:"change_routes,omitempty"`
	ForgetData      *ForgetData      `json:"forget_data,omitempty"`
	ReportReplicas  *ReportReplicas  `json:"report_replicas,omitempty"`
	Adopt           *Adopt           `json:"adopt,omitempty"`
	PutBundle       *PutBundle       `json:"put_bundle,omitempty"`
	ForgetBundles   *ForgetBundles   `json:"forget_bundles,omitempty"`
	RestoreData     *RestoreData     `json:"restore_data,omitempty"`

	CertificateEnding *CertificateEnding `json:"certificate_ending,omitempty"`

	StartRun  *StartRun  `json:"start_run,omitempty"`
	CancelRun *CancelRun `json:"cancel_run,omitempty"`
	ReportRun *ReportRun `json:"report_run,omitempty"`
	PlanRuns  *PlanRuns  `json:"plan_runs,omitempty"`

	// Remember makes names keep the data of instances that the command removes, see [Remains]. The
	// leader sets it as soon as every member understands it.
	Remember bool `json:"remember,omitempty"`
	// Actor names who has asked for the command, for [Change]. The state does not keep it. The leader
	// sets it as soon as every member understands it.
	Actor string `json:"actor,omitempty"`
}

// InitCluster names the cluster, once and for ever.
type InitCluster struct {
	ClusterID string `json:"cluster_id"`
}

// PutService creates or replaces a service. A put that equals what is there changes nothing.
// IfMatch, where set, must be the current revision, 0 for "does not exist".
type PutService struct {
	Service api.Service `json:"service"`
	IfMatch *uint64     `json:"if_match,omitempty"`
	// Rollout lets the leader bring a changed program to the instances one after the other.
	// Without it, as older members know the command, all are to run it at once.
	Rollout bool `json:"rollout,omitempty"`
}

// DeleteService removes a service and its instances.
type DeleteService struct {
	Name    string  `json:"name"`
	IfMatch *uint64 `json:"if_match,omitempty"`
}

// PutInstance creates an instance, or replaces what users write of it; its placement and
// what was observed stay. A new one goes on with the data that its name has, unless its
// DataNode is [api.DataNone]. With that, the command only creates.
type PutInstance struct {
	Instance api.Instance `json:"instance"`
	IfMatch  *uint64      `json:"if_match,omitempty"`
}

// DeleteInstance removes an instance.
type DeleteInstance struct {
	Ref     api.Ref `json:"ref"`
	IfMatch *uint64 `json:"if_match,omitempty"`
	// Retire lets it go on for as long as a stored route leads to it, or until an [EndRetired].
	Retire bool `json:"retire,omitempty"`
}

// PutNode is the [DescribeNode] of state version 1, by which users wrote Eligibility too.
type PutNode struct {
	Node api.Node `json:"node"`
}

// PutToken creates or replaces a token.
type PutToken struct {
	Token   api.Token `json:"token"`
	IfMatch *uint64   `json:"if_match,omitempty"`
}

// DeleteToken removes a token.
type DeleteToken struct {
	ID string `json:"id"`
}

// Place puts instances on nodes.
type Place struct {
	Placements []Placement `json:"placements"`
}

// Placement puts one instance on one node, or with an empty Node on none. It takes effect
// only if the node exists, and the instance exists at the generation before this one: a plan
// made on an older view can't undo a newer decision.
//
// DataNode becomes the node that an instance leaves, if the instance was ever started there
// and its service keeps data or must never run twice. It stays if the data were still on
// another node.
type Placement struct {
	Ref        api.Ref `json:"ref"`
	Node       string  `json:"node"`
	Generation uint64  `json:"generation"`
	// KeepPrevious lets the present node serve the instance until the new one does: until a
	// report says so, or an [EndMove] comes.
	KeepPrevious bool `json:"keep_previous,omitempty"`
	// Why is the reason in words, for [Change]. The state does not keep it.
	Why string `json:"why,omitempty"`
}

// EndMove ends the serving by the previous node, see [Placement.KeepPrevious], if the instance
// is still at that generation.
type EndMove struct {
	Ref        api.Ref `json:"ref"`
	Generation uint64  `json:"generation"`
}

// Report is what one node observed of its instances. A report about an instance that is
// placed elsewhere, or under another generation, has no effect.
type Report struct {
	Node    string       `json:"node"`
	Reports []api.Report `json:"reports"`
	// Anew says that ten has restarted there: the node may now be able to execute what it could
	// not before.
	Anew bool `json:"anew,omitempty"`
}

// SyncFile makes the state hold what a node's tenement.toml declares, all of it or nothing.
// It creates or replaces Services, creates missing Instances, and removes what only an earlier
// version of the file declared. What another node's file declared stays, unless this file
// declares it too: then it becomes this node's. An existing instance keeps its desired state
// and weight.
type SyncFile struct {
	Node      string        `json:"node,omitempty"` // whose file it is
	Services  []api.Service `json:"services"`
	Instances []api.Ref     `json:"instances"`
	Rollout   bool          `json:"rollout,omitempty"` // see PutService
	Retire    bool          `json:"retire,omitempty"`  // see [DeleteInstance]
	// Settings are those of some of Instances.
	Settings []DeclaredSettings `json:"settings,omitempty"`
}

// operation is what a command does.
type operation interface {
	// apply changes t and returns the resulting object. It must not change its receiver.
	// After an error t is dropped.
	apply(t *txn) (any, error)
}

// operation returns the one operation that is set; nil if none or several are.
func (c *Command) operation() operation {
	var op operation
	fields := reflect.ValueOf(c).Elem()
	for i := range fields.NumField() {
		f := fields.Field(i)
		if f.Kind() != reflect.Pointer || f.IsNil() {
			continue
		}
		if op != nil {
			return nil
		}
		op, _ = f.Interface().(operation)
	}
	return op
}

// Valid reports whether exactly one operation is set.
func (c *Command) Valid() bool { return c.operation() != nil }

// Encode returns the command's bytes, to become part of an [Entry].
func (c *Command) Encode() ([]byte, error) {
	if c.operation() == nil {
		return nil, errors.New("encode command: want exactly one operation")
	}
	b, err := json.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("encode command: %w", err)
	}
	return b, nil
}

// Entry returns a log entry of encoded commands, for [Store.Apply] on every node. Many
// commands share an entry because an entry costs more than a command.
func Entry(commands ...[]byte) []byte {
	size := 1
	for _, c := range commands {
		size += len(c) + 1
	}
	entry := append(make([]byte, 0, size), Version)
	for _, c := range commands {
		entry = append(append(entry, c...), '\n')
	}
	return entry
}

// decoder reads the commands of an entry. It refuses unknown fields: a newer version gave
// them a meaning that this one would lose.
type decoder struct{ *json.Decoder }

func newDecoder(entry []byte) (decoder, error) {
	if len(entry) == 0 || entry[0] != Version {
		return decoder{}, fmt.Errorf("decode entry: %w: want format %d", ErrUnreadable, Version)
	}
	d := json.NewDecoder(bytes.NewReader(entry[1:]))
	d.DisallowUnknownFields()
	return decoder{d}, nil
}

// next returns the next command, nil after the last.
func (d decoder) next() (*Command, error) {
	var c Command
	err := d.Decode(&c)
	if errors.Is(err, io.EOF) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("decode command: %w: %w", ErrUnreadable, err)
	}
	if c.operation() == nil {
		return nil, fmt.Errorf("decode command: %w: want exactly one operation", ErrUnreadable)
	}
	return &c, nil
}
