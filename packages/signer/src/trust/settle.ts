import type { AdmissionMetadata } from '../metadata/admission.js'
import { compareDocuments, hold, isDelegated, type Held, type MetadataRole } from '../metadata/document.js'
import type { HaltMetadata } from '../metadata/halt.js'
import { verifyThreshold, type Delegator } from '../metadata/role-keys.js'
import type { SnapshotMetadata, TimestampMetadata } from '../metadata/snapshot.js'
import type { Delegations, TargetsMetadata } from '../metadata/targets.js'
import { settlePages } from './admission-pages.js'
import { settleHalts } from './halt-register.js'
import { listUpgrades } from './list-upgrades.js'
import { settleOnline } from './online-registers.js'
import type { Lapsed, TrustState } from './state.js'
import { settleTargets } from './targets-register.js'

/** The non-root documents from which `settle` builds the trust state: valid documents, and documents that a key rotation invalidated. */
export interface Candidates {
  readonly targets: readonly Held<TargetsMetadata>[]
  readonly halts: readonly Held<HaltMetadata>[]
  readonly admissions: readonly Held<AdmissionMetadata>[]
  readonly snapshots: readonly Held<SnapshotMetadata>[]
  readonly timestamps: readonly Held<TimestampMetadata>[]
  readonly lapsed: Lapsed
}

export function candidatesOf(state: TrustState): Candidates {
  return {
    targets: present([state.targets, ...state.targetsEvidence]),
    halts: present([state.halt, ...state.haltEvidence]),
    admissions: present([state.admission, ...state.admissionEvidence]),
    snapshots: present([state.snapshot]),
    timestamps: present([state.timestamp, state.timestampAhead]),
    lapsed: state.lapsed
  }
}

function present<T>(list: readonly (T | undefined)[]): readonly T[] {
  return list.filter(each => each !== undefined)
}

/** Computes the trust state from the candidate documents alone, and drops the candidates that are no longer needed. */
export function settle(state: TrustState, candidates: Candidates): TrustState {
  const decisions = state.roots.at(-1)?.model.decisions ?? new Map<number, string>()
  const { lapsedTargets, ...register } = settleTargets(candidates.targets, candidates.lapsed.targets, decisions)
  const delegations = delegationsOf(register.targets, lapsedTargets)
  const isSameDelegator = delegations === delegationsOf(state.targets, state.lapsed.targets)
  const { halts, admissions, lapsed } = isSameDelegator ? candidates : judgeDelegated(candidates, delegations)
  const { lapsedHalts, ...halt } = settleHalts(halts, lapsed.halts)
  const { lapsedAdmissions, ...admission } = settleAdmission(admissions, lapsed.admissions)
  const registers = { ...register, ...halt, ...admission }
  const changed =
    register.targets !== state.targets ||
    !sameList(register.targetsEvidence, state.targetsEvidence) ||
    decisions !== state.named.decisions
  return settlePages(state, {
    ...state,
    ...registers,
    ...settleOnline(registers, candidates.snapshots, candidates.timestamps),
    lapsed: { targets: lapsedTargets, halts: lapsedHalts, admissions: lapsedAdmissions },
    named: changed
      ? listUpgrades(state.network, present([register.targets, ...register.targetsEvidence]), state.named, decisions)
      : state.named
  })
}

/** Returns the halt and admission keys from the newest targets document, even if a rotation of the authors' keys invalidated that document. */
function delegationsOf(
  targets: Held<TargetsMetadata> | undefined,
  lapsed: readonly Held<TargetsMetadata>[]
): Delegations | undefined {
  return (targets ?? lapsed[0])?.model.delegations
}

function judgeDelegated(
  { halts, admissions, lapsed }: Candidates,
  delegations: Delegations | undefined
): Pick<Candidates, 'halts' | 'admissions' | 'lapsed'> {
  const halt = judgeAgain([...halts, ...lapsed.halts], 'halt', delegations)
  const admission = judgeAgain([...admissions, ...lapsed.admissions], 'admission', delegations)
  return {
    halts: halt.verified,
    admissions: admission.verified,
    lapsed: { ...lapsed, halts: halt.lapsed, admissions: admission.lapsed }
  }
}

/** Reverifies documents against their role's current keys, and splits them into valid and lapsed (no longer valid) documents. */
export function judgeAgain<Model>(
  documents: readonly Held<Model>[],
  role: MetadataRole,
  delegator: Delegator | undefined
): { readonly verified: readonly Held<Model>[]; readonly lapsed: readonly Held<Model>[] } {
  const verified: Held<Model>[] = []
  const lapsed: Held<Model>[] = []
  for (const held of documents) {
    // A document keeps only the signatures that are still valid. It lapses if they do not meet the threshold.
    const valid = delegator && verifyThreshold(held, role, delegator)
    if (valid?.verdict !== 'accept') lapsed.push(held)
    else verified.push(valid.value.length === held.signatures.length ? held : hold(held, valid.value, held.model))
  }
  return { verified, lapsed }
}

/**
 * Returns the document that lists a role's keys, with its number. For halt and admission, this is the newest targets document, even if a
 * key rotation invalidated it ({@link Lapsed}). For other roles, it is the newest root.
 */
export function delegatorOf(
  { roots, targets, lapsed }: TrustState,
  role: MetadataRole
): { readonly version: number; readonly model: Delegator } | undefined {
  if (!isDelegated(role)) return roots.at(-1)
  const newest = targets ?? lapsed.targets[0]
  return newest && { version: newest.version, model: newest.model.delegations }
}

function sameList<T>(a: readonly T[], b: readonly T[]): boolean {
  return a.length === b.length && a.every((each, i) => each === b[i])
}

/** Returns all verified documents except roots. The list includes evidence. */
export function heldDocuments(state: TrustState): readonly Held<unknown>[] {
  const { targets, halts, admissions, snapshots, timestamps } = candidatesOf(state)
  return [...targets, ...halts, ...admissions, ...snapshots, ...timestamps]
}

/** Returns the documents that are kept only as evidence of a mistake or an attack (R20). */
export function evidenceOf({ targetsEvidence, haltEvidence, admissionEvidence }: TrustState): readonly Held<unknown>[] {
  return [...targetsEvidence, ...haltEvidence, ...admissionEvidence]
}

type Admission = Held<AdmissionMetadata>

interface AdmissionRegister extends Pick<TrustState, 'admission' | 'admissionEvidence'> {
  /** Holds the newest admission document while it is invalid after a key rotation. Empty at all other times. */
  readonly lapsedAdmissions: readonly Admission[]
}

/** Picks the active admission document (§5). Each document contains all admission rules, so only the highest-numbered one matters. */
function settleAdmission(verified: readonly Admission[], lapsed: readonly Admission[]): AdmissionRegister {
  const [winner, ...others] = [...verified].sort((a, b) => compareDocuments(b, a))
  const [last] = [...lapsed].sort((a, b) => compareDocuments(b, a))
  // A key rotation invalidated the newest document. Do not fall back to an older document, which could readmit excluded peers (R19).
  if (last !== undefined && last.version >= (winner?.version ?? 0)) {
    return { admission: undefined, admissionEvidence: [], lapsedAdmissions: [last] }
  }
  const rival = others.find(each => each.version === winner?.version)
  return { admission: winner, admissionEvidence: rival === undefined ? [] : [rival], lapsedAdmissions: [] }
}
