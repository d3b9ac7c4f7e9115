import { existsSync } from 'node:fs'
import { translateDiskErrors, type DataPaths } from '@instar/disk'
import { useAndClose } from '@instar/formats'

/**
 * Records that the responses which are stored for Idempotency-Keys may belong to lost writes. The HTTP listener notices a rollback by
 * itself, so call this only if the state can go back while no listener runs.
 * @throws InstarError DataDirectoryDamaged, DiskFull
 */
export async function distrustStoredResponses({ httpKeys }: Pick<DataPaths, 'httpKeys'>): Promise<void> {
  if (!existsSync(httpKeys)) return
  const { IdempotencyKeyStore, defaultHttpLimits } = await import('@instar/gateway/http')
  await translateDiskErrors(httpKeys, async () =>
    useAndClose(await IdempotencyKeyStore.open(httpKeys, defaultHttpLimits.keysMax, () => 0), keys =>
      keys.distrustResponses()
    )
  )
}
