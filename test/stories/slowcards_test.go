package stories

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"limpet/test/testbed/sim"
)

const (
	electionTimeout = time.Second // the default
	// A card pauses for up to pauseSyncs of its syncs. The time between two pauses is between one and two pauseEvery.
	pauseSyncs = 4
	pauseEvery = 20 * time.Second
	// maxStartDelay is how long a start may lose the processor, at each of startSteps.
	maxStartDelay = 400 * time.Millisecond
)

var (
	syncMillis = []time.Duration{5, 30, 100, 200, 500}
	startSteps = []string{"observe raft", "note own leadership", "apply"}
)

// budget is how long something may take on slow cards: election timeouts, and syncs of the slowest card. On a poor
// line, each sync also stands for one way of a message.
type budget struct{ timeouts, syncs time.Duration }

// The budgets include pauses and delayed starts. Those with an election allow for a second term.
var (
	toWrite    = budget{2, 20}
	toFailOver = budget{6, 30}
	// toLoseTerm is added for five voters on long lines. A rival's newer term can reach the winner of an election
	// before the winner's first entry reaches that rival. With so many rivals, that may happen twice.
	toLoseTerm = budget{3, 12}
	// toUseWitness is added if the witness is needed. Each change of its state takes four syncs.
	toUseWitness = budget{2, 30}
	toRestart    = budget{10, 70}
	toFound      = budget{10, 130}
	// toChange is for the members and the token. A learner is promoted after ten seconds.
	toChange = budget{25, 150}
)

// slowStory is a story in which all boards have slow cards, from their first start on.
type slowStory struct {
	*story
	slowest time.Duration
	cards   map[*board]time.Duration
	areSame bool     // all cards are as slow as the slowest
	line    sim.Line // between all boards
}

func TestSlowCards(t *testing.T) { tellSeeds(t, max(*seeds/4, 1), tellSlowly) }

// newSlowStory returns a story without boards. The caller must call end.
func newSlowStory(t *testing.T, network *sim.Network, seed uint64) *slowStory {
	s := &slowStory{
		story:   newStory(t, network, shapes[(seed+1)%uint64(len(shapes))], seed),
		slowest: syncMillis[(seed+3)%uint64(len(syncMillis))] * time.Millisecond,
		cards:   make(map[*board]time.Duration),
		areSame: seed/20%2 == 0,
	}
	s.diskTime = 10 * s.slowest
	s.beforeStart = func(b *board) {
		s.insertCard(b)
		s.setLines(b, s.line)
	}
	return s
}

// tellSlowly runs the story of a seed. Twenty seeds in a row have each shape with each speed, and the first one has a
// witness on the slowest cards.
func tellSlowly(t *testing.T, network *sim.Network, seed uint64) {
	s := newSlowStory(t, network, seed)
	defer s.end()

	s.found()
	events := []func(){
		func() { s.loseLeader("a kill", func(*board) {}) },
		func() { s.loseLeader("the loss of power", s.isolate) },
		func() { s.loseLeader("a stop", (*board).stop) },
		s.restartAll,
	}
	s.random.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
	for _, event := range events {
		event()
	}
	if s.witness {
		s.swapBoards()
	} else {
		s.join()
	}
	if s.secure {
		s.rotateToken()
	}
	s.judge()
}

// insertCard gives the host of a new process the board's card, and a busy processor during the start.
func (s *slowStory) insertCard(b *board) {
	if s.cards[b] == 0 {
		s.cards[b] = s.slowest
		if !s.areSame {
			s.cards[b] = max(s.slowest>>s.random.IntN(4), syncMillis[0]*time.Millisecond)
		}
		s.step("a sync of %s takes %v", b.name, s.cards[b])
	}
	host, syncTime := b.host, s.cards[b]
	host.SetSyncTime(syncTime)

	for _, step := range startSteps {
		isStep := func(p sim.Point) bool { return p.Operation == step }
		host.Inject(sim.Fault{At: isStep, Once: true, Delay: upTo(s.random, maxStartDelay)})
	}

	random := rand.New(rand.NewPCG(s.random.Uint64(), 0))
	// Owner: the story; ends with the host, or with stopClients.
	s.clients.Go(func() {
		for sleep(s.clientsCtx, pauseEvery+upTo(random, pauseEvery)) && !host.IsKilled() {
			host.PauseCard(upTo(random, pauseSyncs*syncTime))
		}
	})
}

// within is the rule for liveness: cond must hold before the budgets are used up.
func (s *slowStory) within(what string, cond func() bool, budgets ...budget) {
	var limit time.Duration
	for _, b := range budgets {
		limit += b.timeouts*electionTimeout + b.syncs*(s.slowest+s.line.Delay)
	}

	began := time.Now()
	s.await(limit, what, cond)
	s.step("%s took %v of %v", what, time.Since(began), limit)
}

// demandWrite waits for a write that begins from now on. It does not rely on the clients, which may wait for a member
// that is gone.
func (s *slowStory) demandWrite(after string, budgets ...budget) {
	began := time.Now()
	var sent time.Time
	s.within("a write after "+after, func() bool {
		running := slices.DeleteFunc(s.memberBoards(), func(b *board) bool { return b.host.IsKilled() })
		if time.Since(sent) >= writePause {
			sent = time.Now()
			// Owner: the story; ends with the call.
			s.clients.Go(func() { s.do(s.clientsCtx, running[0], call{kind: put, key: "k0"}) })
		}
		return s.writtenSince(began)
	}, budgets...)
}

func (s *slowStory) demandVoters(after string, b budget) {
	s.within("all voters after "+after, func() bool {
		return !slices.ContainsFunc(s.memberBoards(), func(b *board) bool { return !s.knowsVoters(b) })
	}, b)
	s.demandWrite("all voters have returned", toWrite, s.forWitness())
}

func (s *slowStory) forRivals() budget {
	if s.shape.members == 5 && s.line.Delay >= far.Delay {
		return toLoseTerm
	}
	return budget{}
}

func (s *slowStory) forWitness() budget {
	if s.witness {
		return toUseWitness
	}
	return budget{}
}

// found starts the cluster. Boards with a token find each other by gossip.
func (s *slowStory) found() {
	if s.secure {
		s.step("start: %s", s.name)
		for range s.members {
			b := s.addMember()
			b.member.BootstrapExpect, b.member.ExpectWitness = s.members, s.witness
			b.member.Join = []string{s.boards[0].ip}
			s.start(b)
		}
	} else {
		s.startFounders()
	}
	s.demandWrite("the first start", toFound)

	if s.witness {
		s.addWitness()
	}
	s.demandVoters("the first start", toChange)
	s.startAllClients()
}

func (s *slowStory) awaitLeader() (leader *board) {
	time.Sleep(upTo(s.random, 3*time.Second))
	s.within("a leader", func() bool {
		leader = s.leader()
		return leader != nil
	}, toFailOver, s.forRivals())
	return leader
}

// loseLeader calls beforeKill with the leader, and kills it. After the failover, it starts that member again.
func (s *slowStory) loseLeader(how string, beforeKill func(*board)) {
	leader := s.awaitLeader()
	s.step("the leader is %s", leader.name)
	beforeKill(leader)
	leader.host.Kill() // board.kill would take time, which must count
	s.demandWrite(how, toFailOver, s.forWitness(), s.forRivals())

	if leader.process != nil {
		leader.stop()
	}
	s.healLines()
	s.start(leader)
	s.demandVoters("a restart", toRestart)
}

func (s *slowStory) restartAll() {
	s.cutPower(s.boards)
	for _, b := range s.boards {
		s.start(b)
	}
	s.demandWrite("a power cut", toRestart)
	s.demandVoters("a power cut", toRestart)
}

// swapBoards leaves a board that must get the newest entries from the witness.
func (s *slowStory) swapBoards() {
	leader := s.awaitLeader()
	other := s.boards[1-slices.Index(s.boards, leader)]
	s.kill(other)
	s.demandWrite("the loss of the follower", toWrite, toUseWitness)

	s.kill(leader)
	s.start(other)
	s.demandWrite("a copy from the witness", toRestart, toUseWitness)
	s.start(leader)
	s.demandVoters("a restart", toRestart)
}

// join adds a learner, which is then promoted.
func (s *slowStory) join() {
	s.within("a new voter", s.addition(), toChange)
	s.demandVoters("a promotion", toRestart)
}

func (s *slowStory) rotateToken() {
	for _, path := range []string{"/token/rotate", "/token/finish"} {
		s.within(path, func() bool {
			ctx, cancel := context.WithTimeout(s.clientsCtx, progressLimit)
			defer cancel()
			return s.boards[0].changeToken(ctx, path) == nil
		}, toChange)
	}
	s.demandVoters("a change of the token", toWrite)
}
