package peering

import "github.com/tenement-fleet/tenement/api"

func (*fake) Output(_ string, offset int64) (api.RunOutput, error) {
	return api.RunOutput{Next: offset}, nil
}
