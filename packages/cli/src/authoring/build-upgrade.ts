import { join, resolve } from 'node:path'
import {
  bundleBytes,
  classesAt,
  encodeDescriptor,
  encodeManifest,
  filesOfProgram,
  InstarError,
  plural,
  isExtension,
  sizeWords,
  type Descriptor,
  type Program
} from '@instar/core'
import type { Workplace } from '@instar/images'
import {
  draftRelease,
  type BuiltClass,
  type BuiltProgram,
  type Draft,
  type Knowledge,
  type RepairOptions,
  type Source
} from '@instar/planner'
import type { Proposal } from '@instar/signer'
import { maybeFetchBundle } from '../control/bundle-copies.js'
import { withPeer } from '../control/connect.js'
import { writeAtomically } from '../files.js'
import { type Io, keysDirectoryOf } from '../io.js'
import { dataDirectoryOf, type PeerOptions } from '../options/global.js'
import type { ProgramSettings } from '../options/program.js'
import type { UpgradeOptions } from '../options/upgrade.js'
import { buildClass, PublishedClasses } from './build-class.js'
import { assertCanBuildOn, readTrust, writeProposal, type ReadTrust } from '../trust/read-trust.js'
import { assertNoSecrets, buildProgramFolder } from './build-program.js'
import { buildSchedule, flawOfSchedule } from './build-schedule.js'
import { copyCheckRecords, describeFailedChecks } from './check-record.js'
import { fileChangesOf, fileChangesText } from './file-changes.js'
import { assertOutside, programOf } from './program-folder.js'
import { buildImages, sourceAt } from './program-images.js'
import { functionsIn } from './schedule-code.js'
import { assertStepsNotForgotten, shippedSteps } from './step-files.js'

/** What the local peer knows about the network. */
export interface NetworkView extends Knowledge {
  readonly trust: ReadTrust
  readonly published: PublishedClasses
}

export interface BuiltUpgrade extends Draft {
  readonly proposal: Proposal
}

/**
 * Checks that the schedules of a draft are feasible with the network's groups, and creates the proposal for the draft. Writes no files.
 * @throws InstarError BadInput
 */
export async function proposeDraft(draft: Draft, trust: ReadTrust): Promise<BuiltUpgrade> {
  const { admissionOf, propose } = await import('@instar/signer')
  const { descriptor, log, bundles } = draft
  const [trusted, nowMs] = [trust.trusted.state, Date.parse(descriptor.createdAt)]
  const classes = [...classesAt(log, descriptor.version).keys()]
  const groups = [...admissionOf(trusted).groups.values()]
  for (const { schedule, stableMs } of descriptor.classes) {
    const flaw = flawOfSchedule(schedule, { nowMs, classes, groups, stableMs })
    if (flaw !== undefined) throw new InstarError('BadInput', flaw)
  }
  const manifests = bundles.map(each => each.manifest)
  return { ...draft, proposal: propose('upgrade', { descriptor, manifests }, { trusted, nowMs }) }
}

export interface BuildOptions extends UpgradeOptions, RepairOptions {
  readonly title: string
  readonly workplace: Workplace
  readonly keys?: string
  readonly public?: readonly string[]
  readonly program?: ProgramSettings
}

/**
 * Builds an upgrade or a patch. Writes the proposal, the descriptor and the bundles to the folder of `--out`, and prints the next command.
 * A dry run writes nothing.
 */
export async function writeUpgrade(modules: readonly string[], options: BuildOptions, io: Io): Promise<void> {
  const built = await buildNext(modules, await readNetwork(options, io), options, io)
  const out = resolve(io.cwd, options.out)
  const isDry = options.dryRun === true
  const { descriptor } = built
  if (!isDry) {
    await writeBuilt(out, built)
    await copyCheckRecords(descriptor, out, io.cwd)
  }
  const hints = [...built.hints, ...(await describeFailedChecks(descriptor, out, io.cwd))]
  const functions = functionsIn(descriptor)
  const bundles = [...descriptor.classes, ...functions, ...built.programFiles].map(each => each.bundle)
  const files = await fileChangesOf(built, options, io)
  io.result({ dryRun: isDry, version: descriptor.version, out, bundles, files, descriptor, hints }, () => [
    `Version ${descriptor.version}, ${descriptor.title}:`,
    ...descriptor.classes.flatMap(each => [`  ${classWords(each)}`, ...programLines(each, built)]),
    ...functions.map(({ entry, bundle }) => `  scheduling function ${entry}, bundle ${bundle.slice(0, 16)}`),
    ...fileChangesText(files, io),
    ...hints.map(hint => io.style('yellow', `Note: ${hint}`)),
    '',
    isDry ? `Would write the upgrade to ${options.out}.` : `Wrote the upgrade to ${options.out}. To sign it:`,
    ...(isDry ? [] : [`  instar proposal sign ${join(options.out, 'proposal.json')} --keys <dir>`])
  ])
}

/** Reads the versions and the progress of all peers from the local peer. */
export function readNetwork(options: PeerOptions, io: Io): Promise<NetworkView> {
  return withPeer(options, io, async client => {
    const trust = await readTrust(client, io.now())
    const { log } = trust
    const published = new PublishedClasses(log, dataDirectoryOf(options, io), bundle =>
      withPeer(options, io, patient => maybeFetchBundle(patient, bundle, options.timeout, io), 'endless')
    )
    const status = await client.wholeStatus()
    assertCanBuildOn(log, status)
    return { trust, log, published, status }
  })
}

/** Builds the next version from modules, a program's folder or images. By default, it supersedes a failed or halted version. Writes no files. */
export async function buildNext(
  paths: readonly string[],
  view: NetworkView,
  options: BuildOptions,
  io: Io
): Promise<BuiltUpgrade> {
  const privateFolders = [dataDirectoryOf(options, io), resolve(io.cwd, keysDirectoryOf(options, io))]
  const { program: given = {} } = options
  view.published.readProgramsAhead()
  const named = [
    ...paths.map(entry => ({ entry, version: undefined })),
    ...(options.from ?? []).flatMap(({ version, entry = 'none' }) => (entry === 'none' ? [] : { version, entry }))
  ]
  const reading = named.map(async ({ entry, version: from }): Promise<Source> => {
    const source = await sourceAt(entry, io.cwd)
    const { kind, path } = source
    async function readModule(): Promise<BuiltClass> {
      const module = await buildClass(path)
      assertNoSecrets(module.builtProgram, options.public)
      if (module.builtProgram !== undefined) assertStepsNotForgotten(module.builtProgram, view.log, entry)
      return module
    }
    async function readProgram(earlier: Program | undefined): Promise<BuiltProgram> {
      const built = await (kind === 'folder'
        ? buildProgramFolder(programOf(entry, given, earlier), path)
        : buildImages(source, { ...options, privateFolders, given, earlier }))
      assertNoSecrets(built, options.public)
      if (given.migrations === undefined) assertStepsNotForgotten(built, view.log)
      return { ...built, shipped: await shippedSteps(built, earlier, dataDirectoryOf(options, io)) }
    }
    if (kind === 'module' && from === undefined && Object.keys(given).length > 0)
      throw new InstarError(
        'BadInput',
        `Options such as --ready, --config and --migrations work only with a program's folder: set them in ${entry}.`
      )
    if (kind === 'folder') assertOutside(path, privateFolders)
    return kind === 'module' ? { entry, from, readModule } : { entry, from, readProgram }
  })
  const sources = await Promise.all(reading)
  const schedule = await buildSchedule(options.schedule, io)
  return proposeDraft(await draftRelease(sources, { ...options, schedule, nowMs: io.now() }, view), view.trust)
}

function classWords(each: Descriptor['classes'][number]): string {
  const isTwin = each.transform === 'mapping'
  const parts = isExtension(each)
    ? ['extension']
    : [
        isTwin ? 'twin' : undefined,
        each.compatible ? 'compatible' : undefined,
        each.future === undefined || isTwin ? undefined : 'future object',
        each.past === undefined || isTwin ? undefined : 'past object',
        each.transform === 'none' || isTwin ? undefined : 'transform'
      ].filter(part => part !== undefined)
  const from = each.oldClass === undefined ? 'new class' : `${each.oldClass} →`
  const start = each.from === undefined ? '' : ` from version ${each.from}`
  return `${from} ${each.newClass}${start} (${parts.join(', ') || 'code only'}), bundle ${each.bundle.slice(0, 16)}`
}

function programLines({ program }: Descriptor['classes'][number], { programFiles }: BuiltUpgrade): readonly string[] {
  return filesOfProgram(program).flatMap(({ process = 'program', platform, bundle }) => {
    const manifest = programFiles.find(each => each.bundle === bundle)?.manifest
    if (manifest === undefined) return []
    const size = `${plural(manifest.files.length, 'file')}, ${sizeWords(bundleBytes(manifest))}`
    return `    ${process} for ${platform === 'any' ? 'any platform' : platform}: ${size}, bundle ${bundle.slice(0, 16)}`
  })
}

/** Copies the files of an upgrade's programs to the folder of its proposal. */
export async function writePrograms(out: string, { programFiles }: Pick<BuiltUpgrade, 'programFiles'>): Promise<void> {
  const { writeProgramFiles } = await import('@instar/bundler')
  for (const files of programFiles) await writeProgramFiles(join(out, 'bundles', files.bundle), files)
}

/** Writes the proposal, the descriptor and the bundles to a folder. */
export async function writeBuilt(
  out: string,
  { proposal, descriptor, bundles, programFiles }: BuiltUpgrade
): Promise<void> {
  const { writeBundle } = await import('@instar/bundler')
  for (const { bundle, manifest, files } of bundles)
    await writeBundle(join(out, 'bundles', bundle), { manifestBytes: encodeManifest(manifest), files })
  await writePrograms(out, { programFiles })
  await writeAtomically(join(out, 'descriptor.json'), encodeDescriptor(descriptor))
  await writeProposal(join(out, 'proposal.json'), proposal)
}
