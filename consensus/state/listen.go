package state

import "github.com/tenement-fleet/tenement/api"

// checkListen refuses a user's write after which two services need one port of the servers. It looks at
// the outcome, so that one file can swap ports.
func (t *txn) checkListen(c *Command) error {
	if c.PutService == nil && c.SyncFile == nil && c.Deploy == nil && c.Rollback == nil {
		return nil
	}
	for i := range t.events {
		s := t.events[i].Service
		if t.events[i].Type != api.EventServiceUpdated || s.Listen == 0 && s.NodePort() == 0 {
			continue
		}
		for other := range t.services.all() {
			if err := portClash(s, other.spec); err != nil {
				return err
			}
		}
	}
	return nil
}

func portClash(s, other *api.Service) error {
	const private = `choose another port, or give %[3]s network = "private", where its port is its own`
	switch {
	case s.Listen != 0 && s.Listen == other.Listen && s.Name != other.Name:
		return api.Errorf(api.CodeConflict, "service %s: listen = %d: service %s listens there already: choose another port", s.Name, s.Listen, other.Name)
	case s.Listen != 0 && s.Listen == other.NodePort():
		return api.Errorf(api.CodeConflict, "service %s: listen = %d: the programs of service %s have that port: "+private, s.Name, s.Listen, other.Name)
	case other.Listen != 0 && other.Listen == s.NodePort():
		return api.Errorf(api.CodeConflict, "service %[3]s: port = %[2]d: ten listens there for service %[1]s: "+private, other.Name, other.Listen, s.Name)
	}
	return nil
}
