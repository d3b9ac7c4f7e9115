import { join, resolve } from 'node:path'
import type { ComparedBundles, ValidatorComparison } from '@instar/bundler'
import {
  classesAtVersion,
  type Descriptor,
  encodeBundleManifest,
  encodeDescriptor,
  formatCount,
  formatSize,
  InstarError,
  isExtension,
  listProcessBundles,
  type Program,
  totalBundleBytes
} from '@instar/formats'
import type { ImageBuildContext } from '@instar/images'
import {
  acceptHarms,
  draftRelease,
  listCallerHarms,
  listScheduleHarms,
  listServiceMembers,
  type Harm,
  type BuiltClass,
  type BuiltProgram,
  type PlannerContext,
  type ReleaseDraft,
  type ReleaseSource,
  type SourceVersionOptions,
  listSchedulingFunctionRefs
} from '@instar/planner'
import type { Proposal } from '@instar/signer/internal'
import { maybeFetchBundle } from '../control/bundle-copies.js'
import { withControlClient } from '../control/connect.js'
import { writeAtomically } from '../files.js'
import { type Io, resolveKeystoreFolder } from '../io.js'
import { type PeerCommandOptions, resolveDataDirectory } from '../options/global.js'
import type { ProgramCliSettings } from '../options/program.js'
import type { UpgradeOptions } from '../options/upgrade.js'
import { readGitCheckout } from '../project/git.js'
import { buildClass, PublishedClassLoader } from './build-class.js'
import {
  assertCanBuildNextVersion,
  fetchVerifiedTrust,
  writeProposal,
  type VerifiedTrust
} from '../trust/fetch-trust.js'
import { assertNoSecrets, buildProgramFromFolder } from './build-program.js'
import { buildSchedule, validateScheduleFeasibility } from './build-schedule.js'
import { copyCheckRecords, describeFailedChecks } from './check-record.js'
import { assertNoPrivateFolderInside, resolveProgramSettings } from './program-folder.js'
import { buildProgramFromImages, classifySourceArgument } from './program-images.js'
import { checkReleaseDraft, type ReleaseCheckSummary } from './release-check.js'
import { computeReleaseChanges } from './release-changes.js'
import { formatReleasePlan } from './release-plan.js'
import { assertMigrationsOptionNotOmitted, listStepFilesInEarlierRelease } from './step-files.js'

/** The local peer's view of the network (its versions, trust documents and peers), from which a command builds a release. */
export interface AuthoringContext extends PlannerContext {
  readonly trust: VerifiedTrust
  readonly published: PublishedClassLoader
}

export interface ProposedUpgrade extends ReleaseDraft {
  readonly proposal: Proposal
  /** Absent in a revert, a promotion and an update of Instar, which are never checked. */
  readonly checked?: ReleaseCheckSummary
}

/** Returns the harms of a draft that need no check of its code. */
export function listPlannedHarms({ log }: ReleaseDraft, { status }: AuthoringContext): Harm[] {
  return [...listCallerHarms(log, listServiceMembers(status)), ...listScheduleHarms(log, status)]
}

/** Creates the proposal for a draft. Writes no files. */
export async function createProposalFromDraft(draft: ReleaseDraft, trust: VerifiedTrust): Promise<ProposedUpgrade> {
  const { createProposal } = await import('@instar/signer/internal')
  const { descriptor, bundles } = draft
  const [trusted, nowMs] = [trust.trusted.state, Date.parse(descriptor.createdAt)]
  const manifests = bundles.map(each => each.manifest)
  return { ...draft, proposal: createProposal('upgrade', { descriptor, manifests }, { trusted, nowMs }) }
}

/**
 * Checks that the schedules of a draft are feasible with the network's groups.
 * @throws InstarError BadInput
 */
export async function assertSchedulesFeasible({ descriptor, log }: ReleaseDraft, trust: VerifiedTrust): Promise<void> {
  const { effectiveAdmissionRules } = await import('@instar/signer/internal')
  const [trusted, nowMs] = [trust.trusted.state, Date.parse(descriptor.createdAt)]
  const classes = [...classesAtVersion(log, descriptor.version).keys()]
  const groups = [...effectiveAdmissionRules(trusted).groups.values()]
  for (const { schedule, stableMs } of descriptor.classes) {
    const flaw = validateScheduleFeasibility(schedule, { nowMs, classes, groups, stableMs })
    if (flaw !== undefined) throw new InstarError('BadInput', flaw)
  }
}

export interface BuildUpgradeOptions extends UpgradeOptions, SourceVersionOptions {
  readonly title: string
  readonly workplace: ImageBuildContext
  readonly keys?: string
  readonly public?: readonly string[]
  readonly narrows?: readonly string[]
  readonly program?: ProgramCliSettings
  /** False if the user gives `--no-check`. */
  readonly check: boolean
}

/**
 * Builds an upgrade or a patch. Writes the proposal, the descriptor and the bundles to the folder of `--out`, and prints the next command.
 * A dry run writes nothing.
 */
export async function buildAndWriteUpgrade(
  modules: readonly string[],
  options: BuildUpgradeOptions,
  io: Io
): Promise<void> {
  const view = await readAuthoringContext(options, io)
  const built = await buildNextVersion(modules, view, options, io)
  const out = resolve(io.cwd, options.out)
  const isDry = options.dryRun === true
  const { descriptor } = built
  if (!isDry) {
    await writeProposalFolder(out, built)
    await copyCheckRecords(descriptor, out, io.cwd)
  }
  const hints = [...built.hints, ...(await describeFailedChecks(descriptor, out, io.cwd))]
  const functions = listSchedulingFunctionRefs(descriptor)
  const bundles = [...descriptor.classes, ...functions, ...built.programFiles].map(each => each.bundle)
  const changes = await computeReleaseChanges(built, view, options, io)
  const text = await formatReleasePlan({ descriptor, changes, hints, checked: built.checked }, io)
  const { files, diffs, oldSources } = changes
  io.result(
    {
      dryRun: isDry,
      version: descriptor.version,
      out,
      bundles,
      files,
      descriptor,
      hints,
      changes: diffs,
      oldSources,
      check: built.checked
    },
    () => [
      text,
      options.verbose === true
        ? [
            '',
            descriptor.classes.map(each => [describeClassUpgrade(each), formatProgramBundles(each, built)]),
            functions.map(({ entry, bundle }) => `scheduling function ${entry}, bundle ${bundle.slice(0, 16)}`)
          ]
        : [],
      '',
      isDry ? `Would write the upgrade to ${options.out}.` : `Wrote the upgrade to ${options.out}. To sign it:`,
      ...(isDry ? [] : [`  instar proposal sign ${join(options.out, 'proposal.json')} --keys <dir>`])
    ]
  )
}

/** Reads the versions and the progress of all peers from the local peer. */
export function readAuthoringContext(options: PeerCommandOptions, io: Io): Promise<AuthoringContext> {
  return withControlClient(options, io, async client => {
    const trust = await fetchVerifiedTrust(client, io.now())
    const { log } = trust
    const published = new PublishedClassLoader(log, resolveDataDirectory(options, io), bundle =>
      withControlClient(options, io, patient => maybeFetchBundle(patient, bundle, options.timeout, io), 'endless')
    )
    const status = await client.wholeStatus()
    assertCanBuildNextVersion(log, status)
    return { trust, log, published, status }
  })
}

/**
 * Builds the next version from modules, a program's folder or images. By default, the new version supersedes a version that has failed or
 * was halted. Then runs the short check of its classes. Writes no files.
 */
export async function buildNextVersion(
  paths: readonly string[],
  view: AuthoringContext,
  options: BuildUpgradeOptions,
  io: Io
): Promise<ProposedUpgrade> {
  const privateFolders = [resolveDataDirectory(options, io), resolve(io.cwd, resolveKeystoreFolder(options, io))]
  const { program: given = {} } = options
  view.published.prefetchPrograms()
  const named = [
    ...paths.map(entry => ({ entry, version: undefined })),
    ...(options.from ?? []).flatMap(({ version, entry = 'none' }) => (entry === 'none' ? [] : { version, entry }))
  ]
  const reading = named.map(async ({ entry, version: from }): Promise<ReleaseSource> => {
    const source = await classifySourceArgument(entry, io.cwd)
    const { kind, path } = source
    async function readModule(): Promise<BuiltClass> {
      const module = { ...(await buildClass(path)), source: entry }
      assertNoSecrets(module.builtProgram, options.public)
      if (module.builtProgram !== undefined) assertMigrationsOptionNotOmitted(module.builtProgram, view.log, entry)
      return module
    }
    async function readProgram(earlier: Program | undefined): Promise<BuiltProgram> {
      const built = await (kind === 'folder'
        ? buildProgramFromFolder(resolveProgramSettings(entry, given, earlier), path)
        : buildProgramFromImages(source, { ...options, privateFolders, given, earlier }))
      assertNoSecrets(built, options.public)
      if (given.migrations === undefined) assertMigrationsOptionNotOmitted(built, view.log)
      return {
        ...built,
        shipped: await listStepFilesInEarlierRelease(built, earlier, resolveDataDirectory(options, io))
      }
    }
    if (kind === 'module' && from === undefined && Object.keys(given).length > 0)
      throw new InstarError(
        'BadInput',
        `Options such as --ready, --config and --migrations work only with a program's folder: set them in ${entry}.`
      )
    if (kind === 'folder') assertNoPrivateFolderInside(path, privateFolders)
    return kind === 'module' ? { entry, from, readModule } : { entry, from, readProgram }
  })
  const sources = await Promise.all(reading)
  const schedule = await buildSchedule(options.schedule, io)
  const git = await readGitCheckout(
    named.map(each => resolve(io.cwd, each.entry)),
    [...privateFolders, resolve(io.cwd, options.out)]
  )
  const isUnchecked = !options.check && sources.some(each => 'readModule' in each)
  const draft = await draftRelease(
    sources,
    { ...options, isUnchecked, schedule, git, nowMs: io.now() },
    { ...view, compareValidators: createValidatorComparer() }
  )
  await assertSchedulesFeasible(draft, view.trust)
  const out = resolve(io.cwd, options.out)
  const { harms, ...checked } = options.check
    ? await checkReleaseDraft(draft, view, out, io)
    : { lines: [], warnings: [], harms: [] }
  const accepted = acceptHarms(draft, [...harms, ...listPlannedHarms(draft, view)], options.accept)
  return { ...(await createProposalFromDraft(accepted, view.trust)), checked }
}

/** Returns a function that compares the validators of two bundles only once, although a draft runs again after each question. */
function createValidatorComparer(): (bundles: ComparedBundles) => Promise<ValidatorComparison> {
  const results = new Map<string, ValidatorComparison>()
  return async bundles => {
    const { compareBundleValidators } = await import('@instar/bundler')
    const key = [bundles.published?.bundle, bundles.next.bundle, bundles.isUpgrade].join()
    const result = results.get(key) ?? (await compareBundleValidators(bundles))
    results.set(key, result)
    return result
  }
}

function describeClassUpgrade(each: Descriptor['classes'][number]): string {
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

function formatProgramBundles(
  { program }: Descriptor['classes'][number],
  { programFiles }: ProposedUpgrade
): readonly string[] {
  return listProcessBundles(program).flatMap(({ process = 'program', platform, bundle }) => {
    const manifest = programFiles.find(each => each.bundle === bundle)?.manifest
    if (manifest === undefined) return []
    const size = `${formatCount(manifest.files.length, 'file')}, ${formatSize(totalBundleBytes(manifest))}`
    return `  ${process} for ${platform === 'any' ? 'any platform' : platform}: ${size}, bundle ${bundle.slice(0, 16)}`
  })
}

/** Copies the files of an upgrade's programs to the folder of its proposal. */
export async function writeProgramBundles(
  out: string,
  { programFiles }: Pick<ProposedUpgrade, 'programFiles'>
): Promise<void> {
  const { writeProgramFiles } = await import('@instar/bundler')
  for (const files of programFiles) await writeProgramFiles(join(out, 'bundles', files.bundle), files)
}

/** Writes the proposal, the descriptor and the bundles to a folder. */
export async function writeProposalFolder(
  out: string,
  { proposal, descriptor, bundles, programFiles }: ProposedUpgrade
): Promise<void> {
  const { writeBundle } = await import('@instar/bundler')
  for (const { bundle, manifest, files } of bundles)
    await writeBundle(join(out, 'bundles', bundle), { manifestBytes: encodeBundleManifest(manifest), files })
  await writeProgramBundles(out, { programFiles })
  await writeAtomically(join(out, 'descriptor.json'), encodeDescriptor(descriptor))
  await writeProposal(join(out, 'proposal.json'), proposal)
}
