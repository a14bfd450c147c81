package config

import "github.com/tenement-fleet/tenement/api"

// ParseSettings returns the settings that the text of a file gives its instances; see [Parse].
func ParseSettings(data []byte, dir string) (map[api.Ref]*api.Settings, error) {
	c, err := ParseFile(data, dir)
	if err != nil {
		return nil, err
	}
	return c.InstanceSettings, nil
}
