package cli

import (
	"io/fs"
	"slices"

	"github.com/urfave/cli/v2"
)

// Commands returns all commands of the binary, grouped and ordered as the help lists them. flights holds the data set
// of the demo.
func Commands(flights fs.FS) []*cli.Command {
	p, login := ThisProcess(), WithLogin
	return slices.Concat(
		group("Run and query", StartCommand(), DemoCommand(flights), login(ShellCommand())),
		group("Move data", login(LoadCommand()), login(UnloadCommand()), login(ImportCommand()),
			login(BackupCommand(p)), login(RestoreCommand(p)), login(UndropCommand(p)), login(ChangesCommand(p)),
			login(UndoCommand())),
		group("Inspect a cluster", login(StatusCommand()), login(DoctorCommand(p)), HealthCommand(),
			login(StatementsCommand()),
			login(HotCommand()), login(JobsCommand()), login(TablespacesCommand()), login(TombstonesCommand()),
			login(ProfileCommand())),
		group("Add and remove nodes", login(RingCommand()), login(DecommissionCommand()), login(RemoveCommand()),
			login(ReplicationCommand()), login(RecoverCommand()), login(FailoverCommand()), login(FailbackCommand())),
		group("Maintain a cluster", login(RepairCommand()), login(ScrubCommand()), login(VerifyCommand(p)),
			login(CheckBucketCommand()), login(SettingsCommand(p)), CertCommand(), login(AccessKeyCommand()),
			login(UpgradeCommand()), NodetoolCommand(p)),
		group("Tools", login(withHostFlag(BenchCommand(flights), 0, anyNode)), GenerateCommand(), VersionCommand(p)),
	)
}

func group(name string, commands ...*cli.Command) []*cli.Command {
	for _, cmd := range commands {
		cmd.Category = name
	}
	return commands
}
