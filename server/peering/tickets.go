package peering

import "context"

// Tickets is the tickets to the dashboard that this node has made.
type Tickets interface {
	// SpendTicket uses up a ticket, and reports whether it was still good.
	SpendTicket(id string) bool
}

// TicketQuery names a ticket by its id, which alone signs nobody in.
type TicketQuery struct {
	ID string `json:"id"`
}

// SpendTicket runs on the node that made the ticket.
var SpendTicket = atNode("POST /tickets/spend", nodes, func(_ context.Context, r request, q TicketQuery) (bool, error) {
	return r.Tickets.SpendTicket(q.ID), nil
})
