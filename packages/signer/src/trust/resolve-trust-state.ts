import type { AdmissionMetadata } from '../metadata/admission.js'
import {
  compareDocuments,
  isDelegatedRole,
  toVerifiedDocument,
  type MetadataRole,
  type VerifiedDocument
} from '../metadata/document.js'
import type { HaltMetadata } from '../metadata/halt.js'
import { verifySignatureThreshold, type DelegatingDocument } from '../metadata/role-keys.js'
import type { SnapshotMetadata, TimestampMetadata } from '../metadata/snapshot.js'
import type { Delegations, TargetsMetadata } from '../metadata/targets.js'
import { carryOverAdmissionPages } from './admission-pages.js'
import { selectHaltDocuments } from './halt-selection.js'
import { listUpgradesInTargets } from './list-upgrades.js'
import { selectSnapshotAndTimestamps } from './snapshot-selection.js'
import type { LapsedDocuments, TrustState } from './state.js'
import { selectTargetsDocuments } from './targets-selection.js'

/** The non-root documents from which `settle` builds the trust state: valid documents, and documents that a key rotation invalidated. */
export interface CandidateDocuments {
  readonly targets: readonly VerifiedDocument<TargetsMetadata>[]
  readonly halts: readonly VerifiedDocument<HaltMetadata>[]
  readonly admissions: readonly VerifiedDocument<AdmissionMetadata>[]
  readonly snapshots: readonly VerifiedDocument<SnapshotMetadata>[]
  readonly timestamps: readonly VerifiedDocument<TimestampMetadata>[]
  readonly lapsed: LapsedDocuments
}

export function collectCandidateDocuments(state: TrustState): CandidateDocuments {
  return {
    targets: withoutUndefined([state.targets, ...state.targetsEvidence]),
    halts: withoutUndefined([state.halt, ...state.haltEvidence]),
    admissions: withoutUndefined([state.admission, ...state.admissionEvidence]),
    snapshots: withoutUndefined([state.snapshot]),
    timestamps: withoutUndefined([state.timestamp, state.timestampAhead]),
    lapsed: state.lapsed
  }
}

function withoutUndefined<T>(list: readonly (T | undefined)[]): readonly T[] {
  return list.filter(each => each !== undefined)
}

/** Computes the trust state from the candidate documents alone, and drops the candidates that are no longer needed. */
export function resolveTrustState(state: TrustState, candidates: CandidateDocuments): TrustState {
  const decisions = state.roots.at(-1)?.model.decisions ?? new Map<number, string>()
  const { lapsedTargets, ...register } = selectTargetsDocuments(
    candidates.targets,
    candidates.lapsed.targets,
    decisions
  )
  const delegations = delegationsOf(register.targets, lapsedTargets)
  const isSameDelegator = delegations === delegationsOf(state.targets, state.lapsed.targets)
  const { halts, admissions, lapsed } = isSameDelegator
    ? candidates
    : reverifyDelegatedDocuments(candidates, delegations)
  const { lapsedHalts, ...halt } = selectHaltDocuments(halts, lapsed.halts)
  const { lapsedAdmissions, ...admission } = selectAdmissionDocument(admissions, lapsed.admissions)
  const registers = { ...register, ...halt, ...admission }
  const changed =
    register.targets !== state.targets ||
    !sameList(register.targetsEvidence, state.targetsEvidence) ||
    decisions !== state.named.decisions
  return carryOverAdmissionPages(state, {
    ...state,
    ...registers,
    ...selectSnapshotAndTimestamps(registers, candidates.snapshots, candidates.timestamps),
    lapsed: { targets: lapsedTargets, halts: lapsedHalts, admissions: lapsedAdmissions },
    named: changed
      ? listUpgradesInTargets(
          state.network,
          withoutUndefined([register.targets, ...register.targetsEvidence]),
          state.named,
          decisions
        )
      : state.named
  })
}

/**
 * Returns the keys of the halt and admission roles from the newest targets document, even if a rotation of the authors' keys invalidated
 * that document.
 */
function delegationsOf(
  targets: VerifiedDocument<TargetsMetadata> | undefined,
  lapsed: readonly VerifiedDocument<TargetsMetadata>[]
): Delegations | undefined {
  return (targets ?? lapsed[0])?.model.delegations
}

function reverifyDelegatedDocuments(
  { halts, admissions, lapsed }: CandidateDocuments,
  delegations: Delegations | undefined
): Pick<CandidateDocuments, 'halts' | 'admissions' | 'lapsed'> {
  const halt = reverifyDocuments([...halts, ...lapsed.halts], 'halt', delegations)
  const admission = reverifyDocuments([...admissions, ...lapsed.admissions], 'admission', delegations)
  return {
    halts: halt.verified,
    admissions: admission.verified,
    lapsed: { ...lapsed, halts: halt.lapsed, admissions: admission.lapsed }
  }
}

/** Reverifies documents against their role's current keys, and splits them into valid and lapsed documents. */
export function reverifyDocuments<Model>(
  documents: readonly VerifiedDocument<Model>[],
  role: MetadataRole,
  delegator: DelegatingDocument | undefined
): { readonly verified: readonly VerifiedDocument<Model>[]; readonly lapsed: readonly VerifiedDocument<Model>[] } {
  const verified: VerifiedDocument<Model>[] = []
  const lapsed: VerifiedDocument<Model>[] = []
  for (const held of documents) {
    // Keep only those signatures of a document that are still valid. If they no longer meet the threshold, the document lapses.
    const valid = delegator && verifySignatureThreshold(held, role, delegator)
    if (valid?.verdict !== 'accept') lapsed.push(held)
    else
      verified.push(
        valid.value.length === held.signatures.length ? held : toVerifiedDocument(held, valid.value, held.model)
      )
  }
  return { verified, lapsed }
}

/**
 * Returns the document that lists a role's keys, with its number. For halt and admission, this is the newest targets document, even if a
 * key rotation invalidated it ({@link LapsedDocuments}). For other roles, it is the newest root.
 */
export function findDelegatingDocument(
  { roots, targets, lapsed }: TrustState,
  role: MetadataRole
): { readonly version: number; readonly model: DelegatingDocument } | undefined {
  if (!isDelegatedRole(role)) return roots.at(-1)
  const newest = targets ?? lapsed.targets[0]
  return newest && { version: newest.version, model: newest.model.delegations }
}

function sameList<T>(a: readonly T[], b: readonly T[]): boolean {
  return a.length === b.length && a.every((each, i) => each === b[i])
}

/** Returns all verified documents except the roots. The list includes the conflicting documents that are kept as evidence. */
export function listNonRootDocuments(state: TrustState): readonly VerifiedDocument<unknown>[] {
  const { targets, halts, admissions, snapshots, timestamps } = collectCandidateDocuments(state)
  return [...targets, ...halts, ...admissions, ...snapshots, ...timestamps]
}

/** Returns the documents that are kept only as evidence of a mistake or an attack (R20). */
export function listEvidenceDocuments({
  targetsEvidence,
  haltEvidence,
  admissionEvidence
}: TrustState): readonly VerifiedDocument<unknown>[] {
  return [...targetsEvidence, ...haltEvidence, ...admissionEvidence]
}

type AdmissionDocument = VerifiedDocument<AdmissionMetadata>

interface AdmissionSelection extends Pick<TrustState, 'admission' | 'admissionEvidence'> {
  /** Contains the newest admission document if a key rotation has invalidated it. Otherwise the list is empty. */
  readonly lapsedAdmissions: readonly AdmissionDocument[]
}

/** Picks the active admission document (§5). Each document contains all admission rules, so only the highest-numbered one matters. */
function selectAdmissionDocument(
  verified: readonly AdmissionDocument[],
  lapsed: readonly AdmissionDocument[]
): AdmissionSelection {
  const [winner, ...others] = [...verified].sort((a, b) => compareDocuments(b, a))
  const [last] = [...lapsed].sort((a, b) => compareDocuments(b, a))
  // A key rotation invalidated the newest document. Do not fall back to an older document, which could readmit excluded peers (R19).
  if (last !== undefined && last.version >= (winner?.version ?? 0)) {
    return { admission: undefined, admissionEvidence: [], lapsedAdmissions: [last] }
  }
  const rival = others.find(each => each.version === winner?.version)
  return { admission: winner, admissionEvidence: rival === undefined ? [] : [rival], lapsedAdmissions: [] }
}
