import { parse } from 'node:path'
import type { SourceVersionOptions } from '@instar/planner'
import { buildInstarUpdate } from '../authoring/build-update.js'
import { buildAndWriteUpgrade, buildNextVersion, readAuthoringContext } from '../authoring/build-upgrade.js'
import { classifySourceArgument, withImageWorkspace } from '../authoring/program-images.js'
import type { CliCommand } from '../command.js'
import { archiveSuffixPattern } from '../files.js'
import type { Io } from '../io.js'
import { addProgramOptions, toProgramSettings, type ProgramCliOptions } from '../options/program.js'
import {
  addReleaseOptions,
  addRepairOptions,
  addUpgradeOptions,
  type ReleaseOptions,
  type UpgradeOptions
} from '../options/upgrade.js'
import { releaseUpgrade } from '../signing/release-upgrade.js'
import { addTicketOption, runWithLocalOrVisitorPeer, type TicketOptions } from '../signing/visitor-peer.js'
import { parseChannels } from '../options/values.js'

interface SourceOptions extends SourceVersionOptions, ProgramCliOptions {
  readonly title?: string
  readonly instar?: true
  readonly check: boolean
}

type SourceArguments = readonly [string, ...string[]]

/** The options that apply only to a release of the service, and not to an update of Instar. */
const serviceOnlyFlags = [
  'before-last',
  'needs',
  'health',
  'drops',
  'narrows',
  'probation',
  'durability',
  'back',
  'irreversible',
  'public',
  'channel',
  'supersedes',
  'from',
  'reads',
  'retire-after',
  'retire-by',
  'overlap',
  'migrations',
  'on-upgrade',
  'had',
  'ready',
  'settled',
  'config',
  'volume',
  'endpoint',
  'after-restore',
  'start-timeout',
  'stop-timeout'
].map(name => `--${name}`)

export function addReleaseCommand(program: CliCommand): void {
  const command = program
    .command('release')
    .description(
      'Builds the next version, checks its classes, shows the plan, signs and publishes it, and follows the roll-out. A module with only a class, or the folder of a program, becomes a patch. A class that only adds to its contract becomes an extension. If an earlier release has failed or is halted, the new one supersedes it. The command exits with 0 when all live peers have committed. Otherwise it names the peer, its error and the next command. If more signatures are needed, it leaves a proposal for the other signers and exits with 5.'
    )
    .option('--instar', 'update Instar itself: name the archives of npm run pack server, one for each platform')
    .notWith('--instar', serviceOnlyFlags)
  addReleaseOptions(addTicketOption(addSourceOptions(command)))
    .examples(
      'instar release ./counter.ts --keys ./keys',
      'instar release ./color-set.ts --title Colours --yes --no-wait',
      'instar release ./gitea-1.25.5',
      'instar release ./gitea-1.26.0-rc0 --channel beta',
      'instar release docker://miniflux/miniflux:2.3.0',
      'instar release compose.yaml',
      'instar release ./shop-2 --migrations migrations',
      'instar release --instar ./instar-0.7.0-linux-x64.tgz',
      'instar release ./notes-2 -- ./notes serve --dir {data} --port {port}'
    )
    .run(async (io, words: SourceArguments, given: ReleaseOptions & SourceOptions & TicketOptions) => {
      if (given.instar === true)
        return runWithLocalOrVisitorPeer(given, io, async options => {
          const view = await readAuthoringContext(options, io)
          io.line(`Reading ${words.join(', ')}…`)
          await releaseUpgrade(await buildInstarUpdate(words, view, options, io), view, options, io)
        })
      const { modules, ...source } = await resolveReleaseSources(words, given, io)
      await runWithLocalOrVisitorPeer({ ...given, ...source }, io, async options => {
        const view = await readAuthoringContext(options, io)
        io.line(`Building ${modules.join(', ')}…`)
        await withImageWorkspace(io, async workplace =>
          releaseUpgrade(
            await buildNextVersion(modules, view, { ...options, workplace }, io),
            view,
            { ...options, canDeclareLosses: true },
            io
          )
        )
      })
    })
}

export function addUpgradeBuildCommand(upgrade: CliCommand): void {
  const command = upgrade
    .command('build')
    .summary('build the next version as a proposal, without signing it')
    .description(
      'Builds and checks the next version as instar release does, but needs no key and publishes nothing. It writes the code (reproducible bundles), a description of the upgrade (the descriptor), and a proposal for instar proposal sign. A module with only a class, or the folder of a program, becomes a patch. The build runs your modules in a sandbox, where they have no access to the network, the environment, or other files.'
    )
  addUpgradeOptions(addSourceOptions(command))
    .examples(
      'instar upgrade build ./color-set.ts --title Colours',
      'instar upgrade build ./color-set.ts --schedule rolling:2 --deadline 3d --stable 10m -o out',
      "instar upgrade build ./color-set.ts --schedule 'window:sat 02:00-05:00 Europe/Berlin and rolling:2'",
      'instar upgrade build ./color-set.ts --schedule ./europe-first.ts',
      'instar upgrade build ./mend-3.ts --supersedes 3 --from 2=./from-2.ts --title Repair'
    )
    .run(async (io, words: SourceArguments, given: UpgradeOptions & SourceOptions) => {
      const { modules, ...source } = await resolveReleaseSources(words, given, io)
      await withImageWorkspace(io, workplace => buildAndWriteUpgrade(modules, { ...given, ...source, workplace }, io))
    })
}

function addSourceOptions(command: CliCommand): CliCommand {
  command
    .argument(
      '<modules...>',
      "one module for each class that changes; or a program's folder, .tar.gz or image, followed by -- and its command if the command changes; or a compose file"
    )
    .option('--title <text>', 'the title that operators see (default: the name of the module or folder)')
    .option(
      '--channel <names>',
      'the channels that get the release, such as beta, stable,beta or all (default: stable)',
      parseChannels
    )
    .option(
      '--narrows <methods>',
      'let these methods refuse or change values that the running version accepts, as in a security fix; signers see their names; separate names with commas, or repeat the option',
      (text: string, earlier?: readonly string[]) => [...(earlier ?? []), ...text.split(',').map(each => each.trim())]
    )
    .option(
      '--no-check',
      'skip the short check, which stops a class that loses data or has a new crash; the signers see that you skipped it'
    )
  return addRepairOptions(addProgramOptions(command, 'as before'))
}

async function resolveReleaseSources([first, ...rest]: SourceArguments, options: SourceOptions, io: Io) {
  const { kind, path } = await classifySourceArgument(first, io.cwd)
  const { name, base } = parse(path)
  if (kind === 'module')
    return { modules: [first, ...rest], title: options.title ?? name, program: toProgramSettings(options, []) }
  const title = options.title ?? base.replace(archiveSuffixPattern, '').replace(/\.(tar|ya?ml)$|@sha256:.*/, '')
  return { modules: [first], title, program: toProgramSettings(options, rest) }
}
