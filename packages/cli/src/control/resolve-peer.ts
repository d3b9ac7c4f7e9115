import { InstarError, peerIdSchema, shortenPeerId } from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import type { Io } from '../io.js'
import { confirm } from '../options/confirm.js'

/**
 * Returns the id of the peer that a user means by `berlin`, `berlin…RnBS9p6M`, the end of an id, or a full id. Only a full id can name an
 * unknown peer.
 *
 * @param status the status with all known peers
 * @throws InstarError `BadInput` if no peer or several peers match, or for the bare name of a peer that is not admitted
 */
export function resolvePeerId(text: string, status: PeerStatus): string {
  return findMatchingPeer(text, indexPeers(status)).peer
}

/**
 * Like {@link resolvePeerId}, for peers that the user names in a signed document. Any peer can announce any name, including the name of a
 * member that the local peer does not know. So the user must confirm the id behind a bare name, even with `--yes`.
 * @throws CommandRefusedError if the user declines, InstarError `BadInput` without a terminal
 */
export async function resolvePeerIdsForSigning(
  texts: readonly string[],
  status: PeerStatus,
  io: Io
): Promise<readonly string[]> {
  const peers = new Set<string>()
  const index = indexPeers(status)
  for (const text of texts) {
    const { peer, isByName } = findMatchingPeer(text, index)
    peers.add(peer)
    if (!isByName || peer === status.peer) continue
    const claim = `The peer ${peer} matches ${text}, but any peer can choose that name`
    if (!io.canAsk)
      throw new InstarError(
        'BadInput',
        `${claim}: if you mean this peer, write ${text}${shortenPeerId(peer)} or its id.`
      )
    await confirm(`${claim}. Do you mean this peer?`, {}, io, 'Nothing was signed.')
  }
  return [...peers]
}

const idSuffixLengthMin = 4

/** Indexes the peers by name and by id suffix, because one command can look up thousands of peers. */
function indexPeers(status: PeerStatus) {
  const announced = [{ peer: status.peer, name: status.name, admitted: true }, ...status.peers]
  // Group members are indexed too, because a group can list a member that is missing from this peer's list of known peers.
  const listed = status.admission.groups.flatMap(({ members }) => members.map(peer => ({ peer })))
  return {
    byName: Map.groupBy(announced, ({ name }) => name),
    byEnding: Map.groupBy([...announced, ...status.admission.excluded, ...listed], ({ peer }) =>
      peer.slice(-idSuffixLengthMin)
    )
  }
}

function findMatchingPeer(
  text: string,
  { byName, byEnding }: ReturnType<typeof indexPeers>
): { peer: string; isByName: boolean } {
  if (peerIdSchema.safeParse(text).success) return { peer: text, isByName: false }
  const suffix = text.replace(/^.*…/, '')
  const named = byName.get(text) ?? []
  const byId = byEnding.get(suffix.slice(-idSuffixLengthMin))?.filter(({ peer }) => peer.endsWith(suffix)) ?? []
  const found = [...new Set([...named, ...byId].map(({ peer }) => peer))]
  const [peer] = found
  if (peer === undefined)
    throw new InstarError('BadInput', `${text} matches no known peer: list the peers with instar status --peers.`)
  if (found.length > 1)
    throw new InstarError(
      'BadInput',
      `${text} matches several peers: give an id, such as ${found.slice(0, 3).join(' or ')}.`
    )
  if (named[0]?.admitted === false)
    throw new InstarError(
      'BadInput',
      `Only a peer that is not admitted calls itself ${text}: if you mean that peer, give its id, ${peer}.`
    )
  // An attacker can generate keys until the peer id ends in a short word that looks like a peer's name. So if the user has typed such a
  // short id suffix, require the same confirmation as for a name.
  return { peer, isByName: named.length > 0 || /^[a-z0-9]{1,7}$/.test(text) }
}
