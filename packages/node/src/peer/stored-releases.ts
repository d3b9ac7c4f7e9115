import { maybeParseJson } from '@instar/formats'
import { dataPaths } from '@instar/disk'
import { loadTrustDocuments } from '@instar/network/store'
import { restoreTrustState, type TrustState } from '@instar/signer/internal'
import { readStoredOperatorRestrictions } from '../engine/stored-stops.js'
import { assertDirectoryHasPeer } from '../operator/settings/stopped-peer.js'
import type { StoredConfig } from '../operator/settings/stored-config.js'
import { readGenesisSeed } from '../storage/genesis-seed.js'
import { loadTextOrEmpty } from '../storage/launcher-files.js'

/** The class, the channel and the versions of a peer. A field is undefined until the peer has chosen its value. */
export interface PeerClassAndVersions {
  readonly className?: string | undefined
  readonly channel?: string | undefined
  readonly running?: number | undefined
  /** During a trial, the version to which the peer would roll back. Otherwise the running version. */
  readonly floor?: number | undefined
}

/**
 * Returns a stopped peer's trust documents, together with its class, channel and versions. This also works for a peer that has never
 * started. Returns undefined if the peer has no network yet.
 *
 * @throws InstarError like `openDataDirectory`
 */
export async function loadTrustStateAndPeerVersions(
  dataDirectory: string
): Promise<{ trusted: TrustState; position: PeerClassAndVersions } | undefined> {
  await assertDirectoryHasPeer(dataDirectory)
  const paths = dataPaths(dataDirectory)
  const stored = await loadTrustDocuments(dataDirectory)
  const seed = stored.length === 0 ? await readGenesisSeed(dataDirectory) : undefined
  // Do not validate `config.json` against the schema, because a later release of Instar may have written it in a newer format.
  const config = maybeParseJson(await loadTextOrEmpty(paths.config)) as StoredConfig | undefined
  const network = config?.network ?? seed?.network
  if (network === undefined) return undefined

  const { journal, policy } = await readStoredOperatorRestrictions(paths)
  const joined = journal.findLast(each => each.type === 'joined')
  const running = journal.findLast(each => each.type === 'running' || each.type === 'joined')?.version
  const phases = journal.filter(each => each.type === 'phase')
  const isOnTrial = phases.findLast(each => each.version === running)?.phase === 'trial'
  const rules = { ...policy, ...journal.findLast(each => each.type === 'policy')?.set }
  return {
    trusted: restoreTrustState(network, seed ? [...seed.documents, seed.descriptor] : stored),
    position: {
      className: joined?.lineage.className ?? config?.className,
      channel: config?.channel ?? rules.channel ?? undefined,
      running,
      floor: isOnTrial ? (phases.findLast(each => each.phase === 'committed') ?? joined)?.version : running
    }
  }
}
