package main

import (
	"reflect"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/config"
)

func TestDeclaredWith(t *testing.T) {
	file := &config.Config{
		Services:  []*api.Service{{Name: "cache"}},
		Instances: []api.Ref{{Service: "cache", ID: "main"}, {Service: "shop", ID: "alice"}},
	}
	if got := declaredWith(file, "cache"); got != nil {
		t.Errorf("without a private network: got %+v, which older servers refuse", got)
	}
	file.Services = append(file.Services, &api.Service{Name: "shop", Network: api.NetworkPrivate})
	want := &api.DeclaredWith{Services: []string{"shop"}, Instances: []string{"main"}}
	if got := declaredWith(file, "cache"); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
