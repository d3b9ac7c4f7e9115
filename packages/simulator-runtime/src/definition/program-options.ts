import type { Program } from '@instar/formats'
import type { DeclaredCall } from '../contract/contract.js'

/**
 * Describes a program that keeps its state in a directory. Commands run without a shell, in the folder with the program's files. A command
 * can contain these placeholders:
 *
 * - `{data}`: the directory with the state.
 * - An endpoint's name in braces: the port of that endpoint.
 * - `{node}`: the peer's own Node.js.
 * - `{NAME}`: the configuration value with that name, which must be listed in `config`.
 *
 * A later release must repeat `privateNetwork`, `onUpgrade`, `afterRestore`, `settled` and `caughtUp`, or set them to `false`.
 */
export interface ProgramOptions {
  /**
   * The folder or `.tar.gz` with the program's files, relative to the module being built. To give each platform its own files, pass a
   * record with keys such as `linux-x64`.
   */
  readonly files: string | Readonly<Record<string, string>>
  /** The command that starts the program. The program must stay in the foreground, and listen on its endpoints: by default `127.0.0.1:{port}`. */
  readonly run: readonly string[]
  /**
   * The health check that the peer runs at startup, during the trial, and to detect a frozen program. It is a path that responds to GET
   * with a 2xx status, `'grpc'` for gRPC's health service, or a command that exits with 0. The default, `'port'`, only checks the program's
   * endpoints. A check that merely finds a port open cannot detect a frozen program.
   */
  readonly ready?: string | readonly string[]
  /** The names of the values that the operator must set with `instar service config --set`. The program also gets them as environment variables. */
  readonly config?: readonly string[]
  /**
   * The ports on which the program listens, by name; see docs/authoring/endpoints.md. Pass `{}` for a program that listens on no port.
   * Default: one HTTP endpoint with the name `port`, or one gRPC endpoint if the contract comes from a `.proto` file.
   */
  readonly endpoints?: Program['endpoints']
  /**
   * The contracts of other programs that this program calls. The program finds their addresses in the JSON file that the placeholder
   * `{members}` names. Peers keep serving these contracts as long as any member runs this program.
   */
  readonly calls?: readonly DeclaredCall[]
  /**
   * Runs the program in its own network namespace, where only its endpoints are reachable from outside. Peers need a sandbox and the tool
   * `pasta` for that. Default: false.
   */
  readonly privateNetwork?: boolean
  /**
   * Whether the rehearsal of an upgrade starts the program on a copy of the data, while the real program keeps running. Pass a command to
   * start the copy with that command instead of `run`. The copy runs in isolation, without a network. If this is `false`, the rehearsal
   * neither starts the program nor runs the migration. Default: true.
   */
  readonly rehearse?: boolean | readonly string[]
  /**
   * Set this if the program is a cluster member, such as an etcd node, that must never lose writes it has acknowledged. All versions then
   * share one data directory, and the peer does not start the program in a dry run of the upgrade. See
   * docs/authoring/replicated-programs.md.
   */
  readonly replicated?: boolean
  /**
   * A second check of a replicated program, as a path or a command. It must fail until this member has caught up with the data of its
   * cluster. While it fails, the member counts as down, and the next member does not upgrade.
   */
  readonly caughtUp?: string | readonly string[] | false
  /** How long `ready` and `caughtUp` must keep passing before the member counts as up. Default: 10 seconds for a replicated program. */
  readonly caughtUpMs?: number
  /**
   * A check that fails while the program has work in progress, such as a backup or a background migration. It is an HTTP path or a command.
   * The next release waits until the check passes, unless that release replaces a bad version. A rollback does not wait either.
   */
  readonly settled?: string | readonly string[] | false
  /**
   * Whether this release may run at the same time as the previous one. A peer then starts the new release before it stops the old one, so
   * callers do not wait. docs/operating/program-data.md lists the conditions. Default: false.
   */
  readonly overlap?: boolean
  /** How long the program may take to exit after SIGTERM, before the peer kills it. Default: 10 seconds. */
  readonly stopMs?: number
  /** How long the program may take to become ready. Default: 60 seconds. */
  readonly readyMs?: number
  /** The folders and databases in which the program keeps data besides `{data}`, by name. Each operator chooses their locations. */
  readonly volumes?: Program['volumes']
  /**
   * A folder in `files` with one executable file for each migration step. A peer runs the steps that have not yet been applied to its data;
   * see docs/authoring/data-migrations.md.
   */
  readonly migrations?: string
  /**
   * A command that runs at each upgrade, after the migration steps. It also runs before the program first starts with a new data folder.
   * The peer does not track the command's progress, so the command itself must record what it has done.
   */
  readonly onUpgrade?: readonly string[] | false
  /** A command that runs after the data was restored, before the program starts. */
  readonly afterRestore?: readonly string[] | false
  /** Environment variables. Their values can contain the same placeholders as a command, such as `{data}`. */
  readonly env?: Readonly<Record<string, string>>
  /** The additional processes of the program, by name. All processes share one snapshot, one trial and one rollback. */
  readonly processes?: Readonly<Record<string, ProcessOptions>>
  /** The name of the main process, which `run` starts. Default: `main`. */
  readonly name?: string
  /**
   * The processes that must be ready before this process starts. A one-shot process in this list must have run to completion. The listed
   * processes also run during a migration.
   */
  readonly after?: readonly string[]
}

/** Describes an additional process of a program. A process without `files` uses the files and the environment of the main process. */
export interface ProcessOptions
  extends
    Pick<ProgramOptions, 'run' | 'ready' | 'env' | 'after' | 'stopMs' | 'readyMs'>,
    Partial<Pick<ProgramOptions, 'files'>> {
  /** Whether this is a one-shot process, which runs to completion at each start of the program. It must exit with 0 within `readyMs`. */
  readonly once?: boolean
}

/** The commands and checks that `false` turns off. */
export const optionalCommands = ['onUpgrade', 'afterRestore', 'settled', 'caughtUp'] as const
type OptionalCommand = (typeof optionalCommands)[number]

/** The options of a program, without the commands that are turned off. */
export type ActiveProgramOptions = Omit<ProgramOptions, 'calls' | OptionalCommand> & {
  readonly [Name in OptionalCommand]?: Exclude<ProgramOptions[Name], false | undefined>
}

/** The options of a program, as the build reads them from a module. `files` is keyed by platform, and the key `any` stands for all platforms. */
export interface ProgramDefinition extends ActiveProgramOptions {
  readonly files: Readonly<Record<string, string>>
  readonly config: readonly string[]
}
