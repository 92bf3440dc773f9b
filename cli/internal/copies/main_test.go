package copies

import "limpet/cli/internal/clitest"

const shortestInterval = clitest.ShortestInterval

var (
	cleanEnv            = clitest.CleanEnv
	connectTo           = clitest.ConnectTo
	enableAuth          = clitest.EnableAuth
	limpet              = clitest.Limpet
	mustReadServerFlags = clitest.MustReadServerFlags
	mustRun             = clitest.MustRun
	newApp              = clitest.NewApp
	readServerFlags     = clitest.ReadServerFlags
	runMember           = clitest.RunMember
	wantRefusal         = clitest.WantRefusal
	wantTexts           = clitest.WantTexts
	writeFile           = clitest.WriteFile
)
