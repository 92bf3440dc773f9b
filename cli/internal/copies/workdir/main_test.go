package workdir

import "limpet/cli/internal/clitest"

var (
	cleanEnv = clitest.CleanEnv
	limpet   = clitest.Limpet
)
