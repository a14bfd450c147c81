package peering

func (*fake) SpendTicket(string) bool { return false }
