import { rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import {
  comparePhases,
  findSupersedingVersion,
  InstarError,
  listProcessBundles,
  listUpgradeBundles,
  takesPartInRollOut,
  upgradeSharesState,
  versionEntryOf,
  type CodeRef,
  type VersionLog
} from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import {
  assertNotForked,
  assertPublishable,
  assertReleaseNotBlocked,
  isForkError,
  listLiveRollOutParticipants,
  predictMigrationStepsPerMember,
  type PeerProgress
} from '@instar/planner'
import {
  writeProgramBundles,
  writeProposalFolder,
  type AuthoringContext,
  type ProposedUpgrade
} from '../authoring/build-upgrade.js'
import { copyCheckRecords, describeFailedChecks, describeUpgradeCheckResults } from '../authoring/check-record.js'
import { formatPeerPlans, planUpgrade } from '../authoring/plan-upgrade.js'
import { computeReleaseChanges } from '../authoring/release-changes.js'
import { formatReleasePlan } from '../authoring/release-plan.js'
import { listReleaseRisks } from '../authoring/release-risks.js'
import { uploadProgramFiles } from '../authoring/upload-bundles.js'
import type { ControlClient } from '../control/control-client.js'
import { retryAcrossPeerRestarts, withControlClient } from '../control/connect.js'
import { SignaturesNeededError } from '../exit-code.js'
import type { Io } from '../io.js'
import { confirmIfIrreversible, confirmSigning } from '../options/confirm.js'
import type { ReleaseOptions } from '../options/upgrade.js'
import type { OpenedKeystore } from '../trust/keystore.js'
import { fetchVerifiedTrust, writeProposal } from '../trust/fetch-trust.js'
import { followRollOut, type FollowOptions } from '../trust/follow-roll-out.js'
import {
  publishProposals,
  waitForBundleReplication,
  waitForFreshTimestamp,
  type PublicationResult
} from './publish-proposals.js'
import { describeMissingSignatures, findAvailableSigners, signProposalWithKeystore } from './sign-proposal.js'
import type { VisitorPeerOptions } from './visitor-peer.js'

/** The options of the release command, together with the opened keystore. */
export type ReleaseWithKeystoreOptions = ReleaseOptions &
  VisitorPeerOptions &
  OpenedKeystore &
  Pick<FollowOptions, 'canDeclareLosses'>

/**
 * Shows the plan of a built upgrade, signs and publishes it, and follows its roll-out.
 *
 * @throws SignaturesNeededError, or CheckFailedError if the roll-out fails
 */
export async function releaseUpgrade(
  built: ProposedUpgrade,
  view: AuthoringContext,
  options: ReleaseWithKeystoreOptions,
  io: Io
): Promise<void> {
  const { signatureThresholdOf } = await import('@instar/signer/internal')
  const { descriptor, log } = built
  const { version, instar } = descriptor
  const out = resolve(io.cwd, options.out)
  await printReleasePlan(built, view, options, io)
  if (options.dryRun === true) {
    io.result({ dryRun: true, version }, () => 'Dry run: nothing was signed.')
    return
  }
  assertPublishable(log, view.status, options)

  // The code must be stored durably before it is signed. Copying a program's files into the proposal's folder is slow. So where possible,
  // upload the files directly to the local peer instead.
  const { state } = view.trust.trusted
  const signers = await findAvailableSigners(built.proposal, state, options.keystore)
  const isDirect = options.isVisitor !== true && signers.length >= signatureThresholdOf(state, 'targets')
  await writeProposalFolder(out, isDirect ? { ...built, programFiles: [] } : built)
  await copyCheckRecords(descriptor, out, io.cwd)
  const folder = join(options.out, '/')
  let isConfirmed = false
  let finished: PublicationResult
  try {
    if (!(await confirmIfIrreversible(descriptor, options, io, 'sign'))) await confirmSigning(options, io)
    isConfirmed = true
    for (const files of isDirect ? built.programFiles : [])
      await withControlClient(options, io, client => uploadProgramFiles(client, files), 'endless')
    finished = await signAndPublishUpgrade(built, out, options, io)
  } catch (thrown) {
    // The direct upload skipped copying the program's files into the proposal's folder. Copy them now, so that the author can continue with
    // `instar proposal`. If the copy fails too, report the original error.
    if (isDirect) await writeProgramBundles(out, built).catch(() => undefined)
    if (!isConfirmed) io.line(`Saved the unsigned proposal and its code in ${folder}. You may delete these files.`)
    throw thrown
  }
  // Delete the files of programs, because each release would add another copy to the folder. Keep the built modules, so that `instar peer
  // add-bundle` can use them. Rebuilding identical modules would require the same release of Instar.
  for (const { bundle: id } of [instar, ...descriptor.classes.map(each => each.program)].flatMap(listProcessBundles))
    await rm(join(out, 'bundles', id), { recursive: true, force: true })
  const waitForTimestamp = () => waitForFreshTimestamp(finished, options, options.timeout, io)
  await (instar === undefined ? waitForTimestamp() : retryAcrossPeerRestarts(waitForTimestamp, io))
  io.line(`A copy of the release is in ${folder}, which you may delete.`)
  if (options.wait) await followRollOut(log, options, io)
  else io.line(`To see its progress: instar status ${version}`)
}

async function signAndPublishUpgrade(
  built: ProposedUpgrade,
  out: string,
  options: ReleaseWithKeystoreOptions,
  io: Io
): Promise<PublicationResult> {
  const { hasEnoughSignatures } = await import('@instar/signer/internal')
  const { descriptor, log } = built
  const { version, instar } = descriptor
  // Check the network again: during the build and the confirmation prompt, a version may have failed, or another author may have published.
  const trusted = await withControlClient(options, io, async client => {
    await client.catchUp()
    const status = await client.wholeStatus()
    assertNotForked(status)
    // Skip these checks for an update of Instar itself, because such an update does not wait for pending versions of the service.
    if (instar === undefined) {
      assertReleaseNotBlocked(log, status)
      await assertEarlierCodeAvailable(log, status, client)
    }
    return (await fetchVerifiedTrust(client, io.now())).trusted.state
  })
  const proposal = await signProposalWithKeystore(built.proposal, trusted, options.keystore, io)
  const path = join(out, 'proposal.json')
  await writeProposal(path, proposal)
  const file = join(options.out, 'proposal.json')
  const publish = `instar proposal publish ${file} --keys ${options.keys}${options.isVisitor === true ? ' --ticket <ticket>' : ''}`
  if (!hasEnoughSignatures(proposal, trusted)) {
    const missing = await describeMissingSignatures(proposal, trusted)
    io.result({ version, complete: false, proposal: path, missing }, () => [
      `Send the folder ${options.out} to the other signers. Each of them runs:`,
      `  instar proposal sign ${file} --keys <dir>`,
      'Then publish it:',
      `  ${publish}`
    ])
    throw new SignaturesNeededError(`Version ${version} is not published yet, because it needs ${missing}.`)
  }

  return publishProposals([{ proposal, path }], { ...options, irreversible: true, wait: 0 }, io)
    .then(published => waitForBundleReplication(descriptor, options, options.timeout, io).then(() => published))
    .catch((thrown: unknown) => {
      if (!isForkError(thrown)) io.line(`Version ${version} is signed. To try again: ${publish}`)
      throw thrown
    })
}

async function printReleasePlan(
  built: ProposedUpgrade,
  view: AuthoringContext,
  options: ReleaseWithKeystoreOptions,
  io: Io
): Promise<void> {
  const { describeProposal, listProposalWarnings } = await import('@instar/signer/internal')
  const { descriptor, bundles, proposal, checked } = built
  const { trust, status } = view
  const known = trust.upgrades.map(each => each.descriptor)
  const codeOf = ({ bundle, entry }: CodeRef) => bundles.find(each => each.bundle === bundle)?.files.get(entry)
  const basis = { known, trusted: trust.trusted.state, status, nowMs: io.now(), codeOf }
  const plan = await planUpgrade({ descriptor, manifests: bundles.map(each => each.manifest) }, basis)
  const out = resolve(io.cwd, options.out)
  const failures = await describeFailedChecks(descriptor, out, io.cwd)
  // A patch needs no `instar upgrade check`, and that command cannot test a program. So leave out both kinds, and the plan shows no hint
  // about a missing check for them. A new release has the result of its own check instead.
  const classes = descriptor.classes.filter(
    each => checked === undefined && each.program === undefined && !(each.compatible && upgradeSharesState(each))
  )
  const checks = await describeUpgradeCheckResults({ ...descriptor, classes }, out, io.cwd)
  const changes = await computeReleaseChanges(built, view, options, io)
  const hints = [...new Set([...built.hints, ...checks.map(each => each.text), ...failures])]
  const passed = checks.flatMap(each => (each.isWarning ? [] : each.text))
  const warnings = [
    ...listProposalWarnings(proposal, trust.trusted.state),
    ...hints.filter(each => !passed.includes(each))
  ]
  const text = await formatReleasePlan({ descriptor, changes, plan, hints: warnings, checked }, io)
  const { files, diffs, oldSources } = changes
  const risks = [...listReleaseRisks(descriptor, plan), ...changes.risks]
  io.result(
    { version: descriptor.version, descriptor, plan, files, hints, changes: diffs, risks, oldSources, check: checked },
    () => [
      text,
      '',
      options.verbose === true
        ? [describeProposal(proposal, trust.trusted.state), passed, '', formatPeerPlans(plan, io), '']
        : []
    ]
  )
}

/**
 * Checks that the new version does not depend on an earlier version whose code is lost. Code can be lost if the CI job that released it was
 * cancelled.
 *
 * @param log all versions, with the new one as the last
 * @throws InstarError BadInput
 */
async function assertEarlierCodeAvailable(log: VersionLog, status: PeerStatus, client: ControlClient): Promise<void> {
  const next = versionEntryOf(log, log.length).descriptor
  const included = predictMigrationStepsPerMember(log, status).flatMap(({ plan }) => plan.run.map(each => each.version))
  for (const { version, descriptor } of log.slice(1, -1)) {
    const peers = listLiveRollOutParticipants(log, status, version).filter(each =>
      takesPartInRollOut(log, each, next.version)
    )
    const hasFetched = ({ floor, versions }: PeerProgress): boolean =>
      floor >= version || versions.some(each => each.version === version && comparePhases(each.phase, 'fetching') > 0)
    const isAwaited = peers.length > 0 && !peers.some(hasFetched) && findSupersedingVersion(log, version) === undefined
    if (!isAwaited && !included.includes(version)) continue
    const remedy = isAwaited ? `build again with --supersedes ${version}, or first` : 'first'
    for (const bundle of new Set(descriptor.classes.flatMap(listUpgradeBundles))) {
      if ((await client.bundle(bundle)).complete || (await client.copies(bundle)).some(each => each.complete)) continue
      throw new InstarError(
        'BadInput',
        `No connected member has the code of version ${version}, so version ${log.length} would wait behind it: ${remedy} run instar peer add-bundle with that code.`
      )
    }
  }
}
