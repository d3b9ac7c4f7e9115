import { accept, ignore, reject, type Verdict } from '@instar/formats'
import {
  readDocumentContent,
  toVerifiedDocument,
  type TufDocument,
  type VerifiedDocument
} from '../metadata/document.js'
import { verifySignatureThreshold } from '../metadata/role-keys.js'
import { readRootKeys, readRootMetadata, type RootMetadata } from '../metadata/root.js'
import { collectCandidateDocuments, resolveTrustState, reverifyDocuments } from './resolve-trust-state.js'
import type { TrustState } from './state.js'

/**
 * Verifies and applies a root document. The hash of root 1 must equal the network id. Each later root must meet the previous root's
 * signature threshold. It must also meet its own threshold, which proves that its keys are usable.
 */
export function verifyRootDocument(state: TrustState, document: TufDocument): Verdict<TrustState> {
  const newest = state.roots.length
  if (document.version <= newest) return classifyOldRoot(state, document)
  if (document.version > newest + 1) {
    return ignore('NeedsNewerTrust', `root ${document.version} cannot be checked before root ${newest + 1}`)
  }
  const before = state.roots.at(-1)
  if (before === undefined && document.bodyHash !== state.network) {
    return reject('WrongNetwork', 'this root 1 belongs to another network')
  }
  const own = readDocumentContent(document, readRootKeys)
  if (own.verdict !== 'accept') {
    // Peers take the verdict `BadMetadata` to mean that a newer release of Instar wrote the document. So check the signatures before
    // returning this verdict. Otherwise a forged root could cause it.
    const signed = before && rejectIfIgnored(verifySignatureThreshold(document, 'root', before.model))
    return signed === undefined || signed.verdict === 'accept' ? own : signed
  }
  const byOld = rejectIfIgnored(verifySignatureThreshold(document, 'root', before?.model ?? own.value))
  if (byOld.verdict !== 'accept') return byOld
  const byNew = rejectIfIgnored(verifySignatureThreshold(document, 'root', own.value))
  if (byNew.verdict !== 'accept') return byNew
  const model = readDocumentContent(document, readRootMetadata)
  if (model.verdict !== 'accept') return model
  // Keep the signatures of both the old and the new root keys. A peer that receives this copy of the document checks it against the
  // thresholds of both the old and the new root.
  const verified = [...new Map([...byOld.value, ...byNew.value].map(each => [each.keyId, each])).values()]
  return accept(applyNewRoot(state, toVerifiedDocument(document, verified, model.value)))
}

function classifyOldRoot(state: TrustState, document: TufDocument): Verdict<never> {
  const held = state.roots[document.version - 1]
  return held?.bodyHash === document.bodyHash
    ? ignore('Known', `root ${document.version} is here already`)
    : ignore('OtherRoot', `another root ${document.version} is trusted; the chain of roots does not branch`)
}

/**
 * Turns the verdict `ignore` into `reject` for a root with too few signatures. Such a root can never become valid, because no newer
 * document can authorize more keys to sign it.
 */
function rejectIfIgnored<T>(verdict: Verdict<T>): Verdict<T> {
  return verdict.verdict === 'ignore' ? reject('ThresholdNotMet', verdict.detail) : verdict
}

/**
 * Applies a new root and reverifies all other documents. A document lapses if too few of its signers are still authorized. Removing a
 * stolen key thus invalidates the attacker's documents.
 *
 * Halt and admission documents are verified against the keys in the targets document.
 */
function applyNewRoot(state: TrustState, root: VerifiedDocument<RootMetadata>): TrustState {
  const candidates = collectCandidateDocuments(state)
  const targets = reverifyDocuments([...candidates.targets, ...candidates.lapsed.targets], 'targets', root.model)
  return resolveTrustState(
    { ...state, roots: [...state.roots, root] },
    {
      ...candidates,
      targets: targets.verified,
      snapshots: reverifyDocuments(candidates.snapshots, 'snapshot', root.model).verified,
      timestamps: reverifyDocuments(candidates.timestamps, 'timestamp', root.model).verified,
      lapsed: { ...candidates.lapsed, targets: targets.lapsed }
    }
  )
}
