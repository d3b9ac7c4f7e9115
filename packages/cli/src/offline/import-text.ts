import type { Carried } from '@instar/node/mirror'
import type { Lines } from '../output/lines.js'

export function importText(
  { documents, known, unused, heard, bundles, missingBundles }: Carried,
  dryRun = false
): Lines {
  const verb = dryRun ? 'would accept' : 'accepted'
  return [
    `The peer ${verb} ${count(documents, 'new document')}. It knew ${known} already.`,
    ...(unused === 0
      ? []
      : [`It ignored ${count(unused, 'document')} that it cannot verify with its trusted documents.`]),
    ...(heard === 0 ? [] : [`It received announcements of ${count(heard, 'peer')}.`]),
    ...(bundles.length === 0
      ? []
      : [`It ${dryRun ? 'would receive' : 'received'} ${count(bundles.length, 'bundle')}.`]),
    ...missingBundles.map(id => `The bundle ${id.slice(0, 16)} is missing, so the peer will fetch it from other peers.`)
  ]
}

export function count(amount: number, what: string): string {
  return `${amount} ${what}${amount === 1 ? '' : 's'}`
}
