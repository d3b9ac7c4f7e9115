import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { invariant, stableChannel, upgradePathOf } from '@instar/core'
import { assertNotBlocked, draftUpgrade, placeAfter, type BuiltClass } from '@instar/planner'
import { finishProposals, loadKeystore } from '@instar/signer'
import { proposeDraft } from '../authoring/build-upgrade.js'
import { newBundlesOf, uploadBundles } from '../authoring/upload-bundles.js'
import { writeBuilt } from '../authoring/write-upgrade.js'
import type { ControlClient } from '../control/control-client.js'
import type { Io } from '../io.js'
import { submitDocuments } from '../signing/publish-proposals.js'
import { addSignatures, availableSigners } from '../signing/sign-proposal.js'
import { onlineKeysOf } from '../trust/keystore.js'
import { readTrust } from '../trust/read-trust.js'

interface Release {
  readonly title: string
  readonly modules: readonly BuiltClass[]
  /** The version that the peers run. The release supersedes all later ones. */
  readonly after: number
  /** Whether the trial lasts as long as a descriptor allows, so that a peer can roll back. */
  readonly staysOnTrial: boolean
}

const dayMs = 86_400_000
const yearMs = 365 * dayMs

/** An author wants to see the errors of new code, so they cause no rollback. No version retires, so clients keep working. */
const terms = {
  notes: '',
  schedule: { strategy: { type: 'eager' }, bundles: [], hints: [] },
  health: { off: true },
  probation: 0,
  deadline: yearMs,
  deadlineSpread: 0,
  retireAfter: yearMs
} as const

/** Signs and publishes the versions of `instar dev` with the functions of `instar release`, but without a plan and without deltas. */
export class Publisher {
  /** The newest published version. */
  newest = 1
  readonly #directory: string
  readonly #io: Io
  readonly #classes: readonly BuiltClass[]

  /** @param classes the classes of version 1. Patches keep their contracts */
  constructor(directory: string, classes: readonly BuiltClass[], io: Io) {
    this.#directory = directory
    this.#classes = classes
    this.#io = { ...io, result: () => undefined }
  }

  /** Gives the next version to a peer that knows the newest one, and returns its number. @throws InstarError BadInput */
  async publish(client: ControlClient, { title, modules, after, staysOnTrial }: Release): Promise<number> {
    const io = this.#io
    const trust = await readTrust(client, io.now())
    const { log, trusted } = trust
    const [status, keystore] = await Promise.all([client.status(), loadKeystore(join(this.#directory, 'keys'), {})])
    const draft = await draftUpgrade({
      ...{ ...terms, title, modules, log, status },
      published: { at: async name => this.#classNamed(name) },
      place: placeAfter(log, {
        [stableChannel]: upgradePathOf(log, stableChannel).findLast(each => each <= after) ?? 1
      }),
      // For a rollback, the new host would also load the old code, and repeat its output.
      ...(staysOnTrial ? { stable: dayMs } : { stable: 0, back: 'none' }),
      nowMs: io.now()
    })
    assertNotBlocked(draft.log, status)
    const built = await proposeDraft(draft, trust)
    const out = join(this.#directory, 'upgrade')
    await rm(out, { recursive: true, force: true })
    await writeBuilt(out, built)
    const bundles = join(out, 'bundles')
    await uploadBundles(client, newBundlesOf(built.descriptor, log, bundles), bundles, () => undefined)
    const signers = await availableSigners(built.proposal, trusted.state, keystore)
    const signed = await addSignatures(built.proposal, trusted.state, signers, keystore, io)
    const finished = await finishProposals(
      [signed],
      trusted.state,
      await onlineKeysOf(keystore, trusted.state),
      io.now()
    )
    await submitDocuments(client, finished, io)
    this.newest = built.descriptor.version
    return this.newest
  }

  #classNamed(name: string): BuiltClass {
    const found = this.#classes.find(each => each.facts.newClass === name)
    invariant(found !== undefined, 'a network of instar dev keeps its classes')
    return found
  }
}
