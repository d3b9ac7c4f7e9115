import { setImmediate as nextTurn } from 'node:timers/promises'
import {
  type Descriptor,
  type ErrorDetail,
  ignore,
  InstarError,
  messageOf,
  parseDescriptorOrOutline,
  satisfiesInstarRequirement,
  type Verdict
} from '@instar/formats'
import {
  createEmptyTrustState,
  listDocumentsPeerLacks,
  listDocumentsToStore,
  listMissingDescriptors,
  mayPeerHaveNewTrustDocuments,
  restoreTrustState,
  summariseTrustHeads,
  trustFreshUntilMs,
  verifyTrustDocument,
  type DocumentInfo,
  type ListedUpgrade,
  type TrustHeads,
  type TrustState
} from '@instar/signer/internal'
import pLimit from 'p-limit'
import type { Logger } from 'pino'
import type { AuditLog } from '../store/audit-log.js'
import { buildNewestVersionAuditFields, toAuditEntries } from './audit-entries.js'
import type { PeerDatabase, StoredTrust } from '../store/store.js'
import { type TrustChangeEvent, TrustChangeReporter } from './trust-change-reporter.js'

export interface TrustServiceInit {
  readonly network: string
  /** The documents that `instar network create` wrote, in any order. Empty for a peer that gets its documents from other peers. */
  readonly documents?: readonly Uint8Array[]
  readonly store: Pick<PeerDatabase, 'readTrust' | 'writeTrust'>
  readonly audit: Pick<AuditLog, 'append' | 'logRejection' | 'setAtStart'>
  readonly now?: () => number
  readonly log: Logger
  onFact(fact: TrustChangeEvent): void
  /** Runs if this release of Instar cannot read a correctly signed document. */
  onUnreadable?(what: string): void
  /** While an update of Instar is on trial, returns the release of Instar to which the peer may roll back. */
  previousRelease?(): string | undefined
}

/** A document that was accepted, with the trust state after it. */
interface AcceptedDocument extends Pick<ReturnType<typeof verifyTrustDocument>, 'state' | 'facts'> {
  readonly info: DocumentInfo
}

/** Verifies and stores all trust documents and descriptors, regardless of their source (§5). */
export class TrustService {
  readonly #init: TrustServiceInit
  #trusted: TrustState
  readonly #reporter: TrustChangeReporter
  readonly #serialize = pLimit(1)
  readonly #listeners = new Set<(info: DocumentInfo, from: string) => void>()
  readonly #now: () => number
  #problem: string | undefined

  constructor(init: TrustServiceInit) {
    this.#init = init
    this.#trusted = createEmptyTrustState(init.network)
    this.#reporter = new TrustChangeReporter(init)
    this.#now = init.now ?? Date.now
  }

  /** Reads the trust documents from disk and reports their content. @throws InstarError DataDirectoryDamaged, WrongNetwork */
  async start(): Promise<void> {
    const stored = await this.#init.store.readTrust()
    this.#assertNoRollback(stored?.set ?? 0)
    if (stored !== undefined) {
      this.#restore(stored)
      await this.#recover(stored.set)
    }
    await this.#submitInitialDocuments(this.#init.documents ?? [])
  }

  /**
   * Verifies a document. A valid new document is stored and its changes are reported before the promise resolves. Calls are serialized.
   *
   * If the result is `accept`, the caller should relay the document. A known document gives `ignore` with the code `Known`.
   */
  async submit(document: Uint8Array, from: string): Promise<Verdict<DocumentInfo>> {
    const [verdict] = await this.submitTogether([document], from)
    return verdict as Verdict<DocumentInfo>
  }

  /**
   * Like {@link submit} for each document in order, but stores the valid ones in one atomic write. Otherwise a crash could store only some
   * documents of a release, and the rest would exist only on the author's machine.
   */
  submitTogether(documents: readonly Uint8Array[], from: string): Promise<readonly Verdict<DocumentInfo>[]> {
    return this.#serialize(() => this.#verifyAndStore(documents, from))
  }

  /**
   * Whether a document must wait because an update of Instar is still on trial at this peer. A descriptor must wait if the previous release
   * of Instar cannot run it, because the peer may still roll back to that release (§16).
   */
  mustAwaitUpdateCommit(document: Uint8Array): boolean {
    const previous = this.#init.previousRelease?.()
    if (previous === undefined) return false
    const parsed = parseDescriptorOrOutline(document)
    return parsed.verdict === 'accept' && !satisfiesInstarRequirement(parsed.value.runtime, previous)
  }

  /** Returns why the last valid documents could not be stored. The message is cleared when a later write succeeds. */
  problem(): string | undefined {
    return this.#problem
  }

  /** Returns the trusted documents. Functions of the signer package such as `listTrustedUpgrades` and `propose` need them. */
  state(): TrustState {
    return this.#trusted
  }

  /** Returns the newest version n such that this peer has all descriptors from 1 to n. Before version 1, returns 0 and the network id. */
  newest(): { version: number; chainId: string } {
    return this.#reporter.newest()
  }

  missingDescriptors(): readonly ListedUpgrade[] {
    return listMissingDescriptors(this.#trusted)
  }

  /**
   * Returns the stored descriptors that are not part of the network's history. A peer that followed the rejected side of a fork may still
   * run such a version (§6).
   */
  otherDescriptors(): readonly Descriptor[] {
    const { named, descriptors } = this.#trusted
    const counts = new Set(named.run.map(each => each.hash))
    return [...descriptors.values()].flatMap(({ hash, bytes }) => {
      const parsed = counts.has(hash) ? undefined : parseDescriptorOrOutline(bytes)
      return parsed?.verdict === 'accept' ? [parsed.value] : []
    })
  }

  freshUntilMs(): number {
    return trustFreshUntilMs(this.#trusted)
  }

  heads(): TrustHeads {
    return summariseTrustHeads(this.#trusted)
  }

  /** Whether another peer may have a document that this peer lacks. `theirs` identifies the other peer's newest documents. */
  isBehind(theirs: TrustHeads): boolean {
    return mayPeerHaveNewTrustDocuments(this.#trusted, theirs, this.#now())
  }

  /** Returns the documents that another peer does not have yet, in the order in which it can verify them. */
  documentsMissingFrom(theirs: TrustHeads): readonly Uint8Array[] {
    return listDocumentsPeerLacks(this.#trusted, theirs, this.#now())
  }

  /** Calls the listener for each change, after `onFact` has been called. Returns a function that removes the listener. */
  onChange(listener: (info: DocumentInfo, from: string) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /**
   * Refuses to start if the stored trust documents are older than documents that this peer has had before (R19). That can happen when a
   * damaged LevelDB silently loses records. `set` is a counter that increases with each change of the documents. The check compares it with
   * the highest value in the audit log.
   */
  #assertNoRollback(set: number): void {
    const { setAtStart } = this.#init.audit
    if (set >= setAtStart) return
    const detail = { stored: set, audited: setAtStart }
    throw createDamagedTrustError(`the audit log names trusted set ${setAtStart}, but the store has set ${set}`, detail)
  }

  /** Adds the missing audit entry if the peer crashed between storing new documents and logging them. */
  async #recover(set: number): Promise<void> {
    const { audit } = this.#init
    if (set === audit.setAtStart) return
    const { root, targets, halt, admission, snapshot, timestamp } = summariseTrustHeads(this.#trusted)
    const numbers = Object.entries({ root, targets, halt, admission, snapshot, timestamp }).flatMap(([role, head]) =>
      head === undefined ? [] : [[role, head.version] as const]
    )
    await audit.append({
      event: 'recovered',
      set,
      ...Object.fromEntries(numbers),
      ...buildNewestVersionAuditFields(this.#trusted)
    })
  }

  #restore(stored: StoredTrust): void {
    // Verify all documents again, because the files may have been tampered with.
    const documents = stored.documents.map(each => each.bytes)
    this.#trusted = restoreTrustState(this.#init.network, documents)
    const kept = new Set(listDocumentsToStore(this.#trusted).map(({ info }) => info.hash))
    // A stored document that no longer verifies means damage, unless it is a page of the admission document. Instar 0.4.0 may have replaced
    // the admission document without deleting its old pages.
    const dropped = stored.documents.find(each => !kept.has(each.hash) && each.role !== 'admission-page')
    if (dropped !== undefined)
      throw createDamagedTrustError(`${dropped.role} ${dropped.version} does not verify any more`, {
        role: dropped.role,
        version: dropped.version
      })
    this.#reporter.reportAll(this.#trusted)
  }

  /**
   * Submits the network's initial documents, in any order, until all are accepted. Runs at every startup, because the first startup may
   * have been interrupted.
   */
  async #submitInitialDocuments(documents: readonly Uint8Array[]): Promise<void> {
    let left = documents
    for (let before = Infinity; left.length < before;) {
      before = left.length
      const early: Uint8Array[] = []
      for (const document of left) {
        const verdict = await this.submit(document, 'the network file')
        if (verdict.verdict === 'reject') throw createWrongNetworkError(this.#init.network, verdict.detail)
        if (verdict.verdict === 'ignore' && verdict.code === 'NeedsNewerTrust') early.push(document)
      }
      left = early
    }
    if (documents.length > 0 && this.#trusted.roots.length === 0)
      throw createWrongNetworkError(this.#init.network, 'its first root is missing')
  }

  async #verifyAndStore(documents: readonly Uint8Array[], from: string): Promise<Verdict<DocumentInfo>[]> {
    const verdicts: Verdict<DocumentInfo>[] = []
    const accepted: AcceptedDocument[] = []
    for (const document of documents) {
      // Yield to the event loop between documents. An import can contain a long history, which must not block calls.
      if (verdicts.length > 0) await nextTurn()
      if (this.mustAwaitUpdateCommit(document)) {
        verdicts.push(ignore('NeedsNewerInstar', 'this peer takes it when it has committed its update of Instar'))
        continue
      }
      const { verdict, state, facts } = verifyTrustDocument(
        accepted.at(-1)?.state ?? this.#trusted,
        document,
        this.#now()
      )
      if (verdict.verdict === 'accept') accepted.push({ info: verdict.value, state, facts })
      verdicts.push(verdict.verdict === 'accept' ? verdict : this.#handleNotAccepted(verdict, from))
    }
    // Store the documents before this peer acts on them or sends them on (R19).
    await this.#store(accepted, from)
    for (const each of accepted) this.#adopt(each, from)
    return verdicts
  }

  #handleNotAccepted(
    verdict: Exclude<Verdict<DocumentInfo>, { verdict: 'accept' }>,
    from: string
  ): Verdict<DocumentInfo> {
    const { code, detail } = verdict
    // The document is signed by the right keys but unreadable, so it probably needs a newer release of Instar. Do not blame the sender (§16).
    if (code === 'BadMetadata') {
      this.#init.onUnreadable?.('the newest signed documents of the network')
      return ignore('NeedsNewerInstar', `${detail}; update Instar at this peer`)
    }
    // A rejected document can never become valid, so log its sender. The overlay bans a peer that sends several rejected documents.
    if (verdict.verdict === 'reject') {
      this.#init.log.warn({ from, code, detail }, 'a trust document was refused')
      this.#init.audit.logRejection(from, code, detail)
    } else if (code !== 'Known') this.#init.log.debug({ from, code, detail }, 'a trust document was ignored')
    return verdict
  }

  async #store(accepted: readonly AcceptedDocument[], from: string): Promise<void> {
    const last = accepted.at(-1)
    if (last === undefined) return
    try {
      const set = await this.#init.store.writeTrust(toStored(last.state))
      const entries = accepted.flatMap(({ info: { role, version, hash, as }, state, facts }) => [
        {
          event: 'trusted' as const,
          role,
          number: version,
          document: hash,
          as,
          from,
          set,
          ...buildNewestVersionAuditFields(state)
        },
        ...facts.flatMap(fact => toAuditEntries(fact, state))
      ])
      await this.#init.audit.append(...entries)
      this.#problem = undefined
    } catch (thrown) {
      this.#problem = `This peer could not store new trust documents, so it may have missed a release or a halt. ${messageOf(thrown)}`
      throw thrown
    }
  }

  #adopt({ info, state, facts }: AcceptedDocument, from: string): void {
    const { role, version, hash, as } = info
    const before = this.#trusted
    this.#trusted = state
    this.#init.log.info({ role, version, hash, as, from }, 'a trust document was accepted')
    this.#reporter.report(facts, before, state)
    for (const listener of this.#listeners) listener(info, from)
  }
}

function createWrongNetworkError(network: string, detail: string): InstarError {
  return new InstarError(
    'WrongNetwork',
    `The trust documents do not belong to the network ${network.slice(0, 16)}…: ${detail}. Use the documents that were created with it.`,
    { detail: { network } }
  )
}

function createDamagedTrustError(flaw: string, detail: ErrorDetail): InstarError {
  return new InstarError(
    'DataDirectoryDamaged',
    `The trust documents in the data directory are damaged or older than before (${flaw}): restore the whole directory from one backup, or start a new peer with an empty one.`,
    { detail }
  )
}

function toStored(state: TrustState): Omit<StoredTrust, 'set'> {
  const newest = listContiguousVersions(state).at(-1)
  return {
    documents: listDocumentsToStore(state).map(({ info: { hash, role, version }, bytes }) => ({
      hash,
      role,
      version,
      bytes
    })),
    version: newest?.version ?? 0,
    chainId: newest?.chainId ?? state.network
  }
}

/** Returns the consecutive versions from version 1, stopping at the first missing descriptor. */
function listContiguousVersions({ named: { run }, descriptors }: TrustState): readonly ListedUpgrade[] {
  const firstMissing = run.findIndex(({ hash }) => !descriptors.has(hash))
  return firstMissing === -1 ? run : run.slice(0, firstMissing)
}
