import * as z from 'zod'
import { describeFinding, isOpenFailure } from '@instar/formats'
import { hasRehearsalFoundDataLoss } from '../hosting/monitored-version.js'
import type { PeerState } from '../state/state.js'

const limits = { losses: 200, characters: 300 }

/** The losses that stop versions at a peer. `name` is what authors declare, and `text` also has the amounts. */
export const reportedLossesSchema = z
  .array(
    z.object({
      version: z.int().min(1),
      name: z.string().max(limits.characters),
      text: z.string().max(limits.characters)
    })
  )
  .max(limits.losses)

/** Lists all losses that stop a version at this peer, without their hints (R23). Returns undefined if there are none. */
export function reportOpenLosses({ versions }: Readonly<PeerState>): z.infer<typeof reportedLossesSchema> | undefined {
  const cut = (text: string): string => text.slice(0, limits.characters)
  const losses = [...versions.values()]
    .filter(hasRehearsalFoundDataLoss)
    .flatMap(({ version, rehearsal }) =>
      (rehearsal.passed?.count?.findings ?? [])
        .filter(isOpenFailure)
        .map(each => ({ version, name: cut(each.subject), text: cut(describeFinding(each)) }))
    )
  return losses.length === 0 ? undefined : losses.slice(0, limits.losses)
}
