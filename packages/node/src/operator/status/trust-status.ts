import { omitUndefined } from '@instar/formats'
import type { OnlineSigner, TrustRenewalStatus, TrustService } from '@instar/network'
import { listRolesNeedingRenewal, summariseTrustHeads } from '@instar/signer/internal'
import type { TrustStatus } from '../schema/status.js'
import { wallMs } from '../../clock.js'
import { listHaltsAndForks } from './halts-and-forks.js'

/** The status of trust document renewal, at a peer that holds the online keys. */
export interface TrustRenewalStatusSource {
  readonly signer: Pick<OnlineSigner, 'index' | 'signers'>
  readonly status: () => TrustRenewalStatus
}

/** Creates the part of the status that describes the trust documents. */
export function buildTrustStatus(trust: TrustService, renewal: TrustRenewalStatusSource | undefined): TrustStatus {
  const heads = summariseTrustHeads(trust.state())
  const until = trust.freshUntilMs()
  return {
    root: heads.root?.version ?? 0,
    targets: heads.targets?.version ?? 0,
    timestamp: heads.timestamp?.version ?? 0,
    ...omitUndefined({ freshUntil: until === 0 ? undefined : new Date(until).toISOString() }),
    fresh: wallMs() < until,
    expired: [...listRolesNeedingRenewal(trust.state(), wallMs())],
    ...omitUndefined({ renewal: renewal && toRenewalStatus(renewal) }),
    ...listHaltsAndForks(trust.state())
  }
}

function toRenewalStatus({ signer, status }: TrustRenewalStatusSource): NonNullable<TrustStatus['renewal']> {
  const { nextMs } = status()
  return {
    signer: signer.index,
    signers: signer.signers,
    ...omitUndefined({ next: nextMs === undefined ? undefined : new Date(Math.max(nextMs, wallMs())).toISOString() })
  }
}
