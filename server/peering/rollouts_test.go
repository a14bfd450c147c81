package peering

import "github.com/tenement-fleet/tenement/api"

func (*fake) Prepare(string) (bool, error)          { return true, nil }
func (*fake) Answers(string) map[uint64]api.Answers { return nil }
