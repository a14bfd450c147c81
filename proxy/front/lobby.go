package front

import (
	"container/list"
	"context"
	"net/netip"
	"sync"
	"time"
)

// The limits of a lobby.
const (
	// handshakeRoom is how many TLS handshakes may be under way. Each costs 80 KB with its garbage.
	handshakeRoom = 1152
	// helloUnit is the size of a ClientHello that counts as one more handshake.
	helloUnit = 3 << 10
	// answerTime is how long a crowded client may take to answer before its handshake can be ended for
	// another crowded one.
	answerTime = 2 * time.Second
	// suspectFor is how long a network's visits are crowded after a handshake of its has failed while others waited.
	suspectFor  = time.Minute
	maxSuspects = 1 << 15
	// crowdSize is how many visits a network may have before its further ones are crowded. A browser
	// opens six connections at once.
	crowdSize = 16
)

// The classes of visits. Ordinary visits go first, and keep their room until their time-out.
const (
	ordinary = iota
	crowded
	classes
)

// lobby holds the connections that have not reached HTTP yet, and bounds their memory. crypto/tls can't
// put a handshake aside, so only some are under way. The others wait with their ClientHello unread.
// Nobody is expelled while there is room.
type lobby struct {
	answerTime time.Duration

	mu       sync.Mutex
	room     int
	crowds   map[netip.Addr]int       // visits by network
	suspects map[netip.Addr]time.Time // until when
	// The lists hold visits by class, the oldest first.
	present [classes]list.List
	waiting [classes]list.List // for room
	stalled list.List          // crowded visits that have room
	timer   *time.Timer        // calls advance when an answerTime ends
}

// visit is a connection's stay in the lobby.
type visit struct {
	lobby   *lobby
	place   *place
	cancel  context.CancelCauseFunc // ends the connection
	network netip.Addr
	class   int
	arrived time.Time

	// lobby.mu guards the rest.
	present, waiting, stalled *list.Element
	start                     func()
	needs, holds              int       // room
	since                     time.Time // stalled
}

func newLobby() *lobby {
	return &lobby{
		answerTime: answerTime, room: handshakeRoom,
		crowds: make(map[netip.Addr]int), suspects: make(map[netip.Addr]time.Time),
	}
}

// enter begins a visit. The lobby calls cancel with errUnfinished to expel it.
func (l *lobby) enter(p *place, cancel context.CancelCauseFunc) *visit {
	v := &visit{lobby: l, place: p, cancel: cancel, network: p.guest.addr, arrived: time.Now()}
	if site, err := v.network.Prefix(48); err == nil { // IPv6: one site has 65,536 addresses of a Bound
		v.network = site.Addr()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.crowds[v.network]++
	if !p.guest.trusted && (l.crowds[v.network] > crowdSize || v.arrived.Before(l.suspects[v.network])) {
		v.class = crowded
	}
	v.present = l.present[v.class].PushBack(v)
	return v
}

// ask has start called when there is room for a handshake whose ClientHello has this size. The lobby is
// locked during that call.
func (v *visit) ask(hello int, start func()) {
	l := v.lobby
	l.mu.Lock()
	defer l.mu.Unlock()
	if v.present != nil {
		v.start, v.needs = start, 1+hello/helloUnit
		v.waiting = l.waiting[v.class].PushBack(v)
		l.advance()
	}
}

// stall notes that the handshake now waits for the client. The time that a certificate took is thus
// not held against the client.
func (v *visit) stall() {
	l := v.lobby
	l.mu.Lock()
	defer l.mu.Unlock()
	if v.present != nil {
		l.expose(v)
	}
}

// leave ends a visit. The lobby does not expel it afterwards.
func (v *visit) leave(failed bool) {
	l := v.lobby
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remove(v, failed)
	l.advance()
}

// makeWay expels a visit, so that a full Bound has a place for a new connection. It spares a young
// ordinary visit, unless the lobby has many of them.
func (l *lobby) makeWay(many int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	v := oldest(&l.present[crowded])
	if v == nil {
		v = oldest(&l.present[ordinary])
		if v == nil || time.Since(v.arrived) < l.answerTime && l.present[ordinary].Len() <= many {
			return false
		}
	}
	l.expel(v)
	l.advance()
	return true
}

// advance gives room to waiting visits, and expels stalled ones for them.
func (l *lobby) advance() {
	for {
		next := l.next()
		if next == nil {
			return
		}
		if next.needs <= l.room {
			l.grant(next)
			continue
		}
		victim := oldest(&l.stalled)
		if victim == nil {
			return
		}
		if left := l.answerTime - time.Since(victim.since); left > 0 && next.class == crowded {
			l.advanceIn(left)
			return
		}
		l.expel(victim)
	}
}

// next returns the visit that gets room first, or nil. That is the newest ordinary one: a visitor need
// not wait behind a burst from many networks, which become suspects only when they fail. A crowd renews
// itself, so its visits take turns in their order.
func (l *lobby) next() *visit {
	if e := l.waiting[ordinary].Back(); e != nil {
		return e.Value.(*visit)
	}
	return oldest(&l.waiting[crowded])
}

func (l *lobby) advanceIn(d time.Duration) {
	if l.timer != nil {
		l.timer.Reset(d)
		return
	}
	l.timer = time.AfterFunc(d, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.advance()
	})
}

func (l *lobby) grant(v *visit) {
	unlist(&l.waiting[v.class], &v.waiting)
	v.holds = v.needs
	l.room -= v.holds
	l.expose(v) // already now, or a crowd could hold all room by asking for slow certificates
	v.start()
}

// expose starts a crowded visit's answerTime anew.
func (l *lobby) expose(v *visit) {
	if v.class == crowded {
		unlist(&l.stalled, &v.stalled)
		v.since, v.stalled = time.Now(), l.stalled.PushBack(v)
	}
}

func (l *lobby) expel(v *visit) {
	l.remove(v, true)
	v.place.leave()
	v.cancel(errUnfinished)
}

func (l *lobby) remove(v *visit, failed bool) {
	if v.present == nil {
		return
	}
	unlist(&l.present[v.class], &v.present)
	unlist(&l.waiting[v.class], &v.waiting)
	unlist(&l.stalled, &v.stalled)
	l.room += v.holds
	if failed && v.needs > 0 && l.next() != nil {
		if len(l.suspects) >= maxSuspects {
			clear(l.suspects)
		}
		l.suspects[v.network] = time.Now().Add(suspectFor)
	}
	if l.crowds[v.network]--; l.crowds[v.network] == 0 {
		delete(l.crowds, v.network)
	}
}

// oldest returns the first visit of a list, or nil.
func oldest(l *list.List) *visit {
	if e := l.Front(); e != nil {
		return e.Value.(*visit)
	}
	return nil
}

func unlist(l *list.List, e **list.Element) {
	if *e != nil {
		l.Remove(*e)
		*e = nil
	}
}
