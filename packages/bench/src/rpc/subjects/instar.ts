import { connect } from '@instar/client'
import { newRecords, oldRecords } from '../../fixtures/bench-records.js'
import { bench } from '../../fixtures/contract.js'
import type { Echo } from '../../measurement/drive.js'
import type { Target } from './target.js'

/**
 * Connects to an Instar peer and calls its object. Each call passes through all parts of Instar: client, peer,
 * host process, contract and class.
 */
export async function connectInstar({
  ticket,
  peer,
  method,
  version
}: Extract<Target, { kind: 'instar' }>): Promise<Echo> {
  const client = await connect({ ticket })
  if (method === 'record' && version === 1) {
    const records = client.object(oldRecords, peer, { version })
    return async payload => (await records.echo({ id: 1, name: 'Ada Byron', payload })).payload
  }
  if (method === 'record') {
    const records = client.object(newRecords, peer, { version })
    return async data => (await records.echo({ id: 1, given: 'Ada', family: 'Byron', data })).data
  }
  const object = client.object(bench, peer, { version })
  return method === 'echo' ? bytes => object.echo(bytes) : bytes => object.write(bytes)
}
