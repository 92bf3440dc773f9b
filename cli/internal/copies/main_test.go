package copies

import "limpet/cli/internal/clitest"

var (
	cleanEnv    = clitest.CleanEnv
	mustRun     = clitest.MustRun
	runMember   = clitest.RunMember
	wantRefusal = clitest.WantRefusal
)
