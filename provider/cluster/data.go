// Package cluster is the data source ten_cluster.
package cluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/datasource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/provider/internal/data"
)

// Model is the data source ten_cluster.
type Model struct {
	ID     types.String `tfsdk:"id"`
	Leader types.String `tfsdk:"leader"`
	Nodes  []Node       `tfsdk:"nodes"`
	// Problems tells what is wrong, a line each.
	Problems []types.String `tfsdk:"problems"`
}

// Node is a member of the cluster.
type Node struct {
	ID          types.String `tfsdk:"id"`
	Name        types.String `tfsdk:"name"`
	Role        types.String `tfsdk:"role"`
	Status      types.String `tfsdk:"status"`
	Eligibility types.String `tfsdk:"eligibility"`
	Region      types.String `tfsdk:"region"`
	Zone        types.String `tfsdk:"zone"`
	Version     types.String `tfsdk:"version"`
}

// NewData returns the data source.
func NewData() datasource.DataSource {
	return data.New(&data.Kind[Model]{
		Type: "cluster", Title: "cluster",
		Schema: schema.Schema{
			MarkdownDescription: "The cluster: who leads it, and its members, at the moment of reading.",
			Attributes: map[string]schema.Attribute{
				"id":     data.Text("The cluster's id, which never changes."),
				"leader": data.Text("The name of the node that leads; null while there is none."),
				"problems": schema.ListAttribute{
					Computed: true, ElementType: types.StringType,
					MarkdownDescription: "What is wrong with the cluster itself: nodes that are not up, no leader, or none if one more node fails. Empty when all is well.",
				},
				"nodes": schema.ListNestedAttribute{
					Computed: true, MarkdownDescription: "The members, by name.",
					NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
						"id":          data.Text("The node's id."),
						"name":        data.Text("Its name."),
						"role":        data.Text("Its part in Raft: `leader`, `voter`, `nonvoter`, or null."),
						"status":      data.Text("Whether the leader reaches it: `up`, `down` or `left`."),
						"eligibility": data.Text("Whether it may be given instances: `eligible`, `cordoned` or `draining`."),
						"region":      data.Text("Its region."),
						"zone":        data.Text("Its zone."),
						"version":     data.Text("The version of ten that it runs."),
					}},
				},
			},
		},
		Read: read,
	})
}

func read(ctx context.Context, c *client.Client, m *Model) error {
	s, err := c.Cluster(ctx)
	if err != nil {
		return err
	}
	m.ID, m.Leader, m.Nodes, m.Problems = data.TextOf(s.ID), types.StringNull(), []Node{}, []types.String{}
	for _, p := range s.Problems(time.Now()) {
		m.Problems = append(m.Problems, types.StringValue(strings.TrimSuffix(fmt.Sprintf("%s is %s: %s", p.About, p.State, p.Reason), ": ")))
	}
	for _, n := range s.Members {
		if n.ID == s.Leader {
			m.Leader = data.TextOf(n.Name)
		}
		m.Nodes = append(m.Nodes, Node{
			ID: data.TextOf(n.ID), Name: data.TextOf(n.Name), Role: data.TextOf(n.Role), Status: data.Status(&n), Eligibility: data.TextOf(n.Eligibility),
			Region: data.TextOf(n.Region), Zone: data.TextOf(n.Zone), Version: data.TextOf(n.Version),
		})
	}
	return nil
}
