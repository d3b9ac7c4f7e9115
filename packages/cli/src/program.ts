import { createRequire } from 'node:module'
import { CommanderError } from 'commander'
import { CliCommand } from './command.js'
import { shellCompletionScripts } from './completion.js'
import type { Io } from './io.js'
import { parseDuration } from './options/values.js'
import type { OutputLines } from './output/lines.js'

/** Imports a module with commands. The returned function adds them to their parent. */
type CommandLoader = () => Promise<(parent: CliCommand) => void>

type CommandEntry = { readonly summary: string } & (
  | { readonly command: CommandLoader }
  | { readonly subcommands: readonly CommandLoader[] }
)

/** The commands of `instar` under their headings, in the order of the help text. */
const commandsByHeading: Readonly<Record<string, Readonly<Record<string, CommandEntry>>>> = {
  'Set up:': {
    network: {
      summary: 'create a network, renew its trust documents, export or import them',
      subcommands: [
        async () => (await import('./commands/network-create.js')).addNetworkCreateCommand,
        async () => (await import('./commands/network.js')).addNetworkCommands,
        async () => (await import('./commands/transfer.js')).addTransferCommands
      ]
    },
    peer: {
      summary: 'start, stop, configure and repair the local peer',
      subcommands: [
        async () => (await import('./commands/peer-start.js')).addPeerStartCommand,
        async () => (await import('./commands/peer.js')).addPeerCommands,
        async () => (await import('./commands/peer-uninstall.js')).addPeerUninstallCommand,
        async () => (await import('./commands/policy.js')).addPeerPolicyCommand,
        async () => (await import('./commands/peer-upgrade.js')).addPeerUpgradeCommands
      ]
    },
    invite: {
      summary: 'print a secret invitation with which new peers become members',
      command: async () => (await import('./commands/ticket.js')).addInvite
    },
    ticket: {
      summary: "print a public ticket with the network's id and addresses",
      command: async () => (await import('./commands/ticket.js')).addTicketCommand
    },
    join: {
      summary: 'join a network with a new peer',
      command: async () => (await import('./commands/peer-start.js')).addJoinCommand
    }
  },
  'Release:': {
    dev: {
      summary: 'run your code on temporary peers, and reload it when you save',
      command: async () => (await import('./commands/dev.js')).addDevCommand
    },
    release: {
      summary: 'build, sign and publish a version, and follow its roll-out',
      command: async () => (await import('./commands/release.js')).addReleaseCommand
    },
    promote: {
      summary: 'offer the code of a version to another channel',
      command: async () => (await import('./commands/promote.js')).addPromoteCommand
    },
    revert: {
      summary: 'take the newest release back at every peer',
      command: async () => (await import('./commands/revert.js')).addRevertCommand
    },
    halt: {
      summary: 'stop a version at every peer, or only at this one',
      command: async () => (await import('./commands/halt.js')).addHaltCommand
    },
    resume: {
      summary: 'allow a halted or failed version again',
      command: async () => (await import('./commands/halt.js')).addResumeCommand
    },
    upgrade: {
      summary: 'write, check and build an upgrade',
      subcommands: [
        async () => (await import('./commands/upgrade-new.js')).addUpgradeNewCommand,
        async () => (await import('./commands/upgrade-draft.js')).addUpgradeDraftCommand,
        async () => (await import('./commands/upgrade-check.js')).addUpgradeCheckCommand,
        async () => (await import('./commands/release.js')).addUpgradeBuildCommand
      ]
    },
    proposal: {
      summary: 'review, sign and publish with several signers',
      subcommands: [async () => (await import('./commands/proposal.js')).addProposalCommands]
    }
  },
  'Observe:': {
    open: {
      summary: 'show the network and its roll-out in a browser',
      command: async () => (await import('./commands/open.js')).addOpenCommand
    },
    status: {
      summary: 'show the peers, or the roll-out of a version',
      command: async () => (await import('./commands/status.js')).addStatusCommand
    },
    why: {
      summary: 'explain why a peer does not upgrade',
      command: async () => (await import('./commands/status.js')).addWhyCommand
    },
    log: {
      summary: 'print the log or the audit log',
      command: async () => (await import('./commands/log.js')).addLogCommand
    },
    call: {
      summary: 'call a method of the service',
      command: async () => (await import('./commands/call.js')).addCallCommand
    }
  },
  'Manage:': {
    exec: {
      summary: 'run a command in the service',
      command: async () => (await import('./commands/exec.js')).addExecCommand
    },
    restart: {
      summary: 'restart the service, or one process',
      command: async () => (await import('./commands/restart.js')).addRestartCommand
    },
    service: {
      summary: 'configuration, grants, mounts, volumes, endpoints, tokens and more',
      subcommands: [
        async () => (await import('./commands/config.js')).addServiceConfigCommand,
        async () => (await import('./commands/service-grant.js')).addGrantCommands,
        async () => (await import('./commands/service-mount.js')).addMountCommands,
        async () => (await import('./commands/service-volume.js')).addVolumeCommands,
        async () => (await import('./commands/service-endpoint.js')).addEndpointCommands,
        async () => (await import('./commands/service.js')).addServiceCommands,
        async () => (await import('./commands/service-shift-ids.js')).addShiftIdsCommand,
        async () => (await import('./commands/token.js')).addTokenCommands
      ]
    },
    member: {
      summary: 'admit, revoke and group peers',
      subcommands: [
        async () => (await import('./commands/admit.js')).addAdmitCommand,
        async () => (await import('./commands/member.js')).addMemberCommands
      ]
    },
    keys: {
      summary: 'create and rotate signing keys',
      subcommands: [
        async () => (await import('./commands/keys.js')).addKeysCommands,
        async () => (await import('./commands/keys-rotate.js')).addKeysRotateCommand
      ]
    }
  }
}

/** Commands that users know from other tools, each with the way to do the same in Instar. */
const hints: ReadonlyMap<string, string> = new Map(
  Object.entries({
    publish: 'To publish a new version, use instar release; for a signed proposal, use instar proposal publish.',
    deploy: 'To roll out a new version, use instar release.',
    update: 'To roll out a new version, use instar release; to update Instar itself, add --instar.',
    rollback:
      'To take the newest release back at every peer, use instar revert; to roll back a trial at this peer only, use instar halt --local <version>.',
    init: 'To create a network, use instar network create; for an example project, use instar upgrade new <folder>.',
    start: 'To start a peer, use instar peer start; for a new peer, use instar join.',
    stop: 'To stop the local peer, use instar peer stop; to stop a roll-out, use instar halt <version>.',
    build: 'To build a version without publishing it, use instar upgrade build.',
    check: 'To test an upgrade, use instar upgrade check; to check a peer, use instar status --check.',
    config: 'To list or set the configuration of the service, use instar service config.'
  })
)

const { version } = createRequire(import.meta.url)('../package.json') as { version: string }

/**
 * Creates the command-line parser.
 *
 * @param argv if given, only the invoked commands are loaded, which speeds up the start
 */
export async function createCliProgram(io: Io, argv?: readonly string[]): Promise<CliCommand> {
  // Refuse `--version` and `--completion` together with a command. These options exit with code 0, so `instar halt --version 2` would seem
  // to succeed.
  const refuseWithCommand = (flag: string): void => {
    if (program.commands.some(each => argv?.includes(each.name()) === true))
      program.error(`error: ${flag} works only without a command: leave it out`)
  }
  const program: CliCommand = new CliCommand(io, 'instar')
    .description('Upgrades a distributed service while it runs, without a central server.')
    .option('--data <dir>', 'the data directory (default: $INSTAR_DATA, .instar, or installed)')
    .option('--json', 'print one JSON object per line, for scripts')
    .option('--timeout <duration>', 'give up after this time, such as 10s or 5m', parseDuration)
    .option('--completion <shell>', 'print a completion script for bash, zsh or fish')
    .on('option:version', () => refuseWithCommand('--version'))
    .on('option:completion', () => refuseWithCommand('--completion'))
    .version(version, '-V, --version', 'print the version of Instar')
    .helpCommand(false)
    .showSuggestionAfterError()
    .showHelpAfterError('(to list all commands: instar --help)')
    .exitOverride()
    .configureOutput({
      writeOut: text => io.out(splitHelpLines(text)),
      writeErr: text => io.err(splitHelpLines(text)),
      // Print each error on one line. Errors quote arguments of the user, and these can contain line breaks.
      outputError: text => io.err(text.trimEnd()),
      getOutHasColors: () => false,
      getErrHasColors: () => false
    })
    .configureHelp({ helpWidth: 100 })
    .addHelpText('after', '\nTo begin with an example project: instar upgrade new my-service')
    .addHelpText('afterAll', ({ command }) =>
      command instanceof CliCommand && command.commands.length === 0 ? formatGlobalOptionsHelp(command) : ''
    )
  program.hints = hints
  program.on('option:completion', (shell: string) => {
    io.out(shellCompletionScripts.get(shell) ?? program.error('error: the shell must be bash, zsh or fish'))
    throw new CommanderError(0, 'instar.completion', shell)
  })

  for (const [heading, entries] of Object.entries(commandsByHeading)) {
    program.commandsGroup(heading)
    for (const [name, entry] of Object.entries(entries))
      await addCommandEntry(program, name, entry, argv?.includes(name) ?? true)
  }
  // List subcommands by name only. They are loaded lazily, so their arguments are not known yet.
  program.configureHelp({ helpWidth: 100, subcommandTerm: command => command.name() })
  return program
}

function formatGlobalOptionsHelp({ defaultTimeout, unusedGlobals }: CliCommand): string {
  const all = ['--data <dir>', '--json', `--timeout <duration> (default: ${defaultTimeout})`]
  return `\nGlobal options: ${all.filter(each => !unusedGlobals.some(flag => each.startsWith(flag))).join(', ')}`
}

async function addCommandEntry(
  program: CliCommand,
  name: string,
  entry: CommandEntry,
  isNeeded: boolean
): Promise<void> {
  if (isNeeded && 'command' in entry) {
    const add = await entry.command()
    add(program)
    program.commands.at(-1)?.summary(entry.summary)
    return
  }
  const parent = program.command(name).description(entry.summary).helpCommand(false)
  if (isNeeded && 'subcommands' in entry) for (const load of entry.subcommands) (await load())(parent)
}

/** Splits a help text into lines, without the line break that Commander adds at the end. */
function splitHelpLines(text: string): OutputLines {
  return text.replace(/\n$/, '').split('\n')
}
