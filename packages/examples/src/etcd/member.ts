import { defineContract, get, json, post } from '@instar/simulator-runtime'

/** A key-value pair in etcd's JSON API. The key and the value are in base64. */
export interface EtcdKeyValue {
  key: string
  value: string
}

/**
 * The contract covers a part of etcd's JSON API that is the same in etcd 3.4 and 3.5. The peer's HTTP listener also forwards requests for
 * all other routes.
 */
export const etcdContract = defineContract('Etcd', {
  health: get('/health', json<{ health: string }>()),
  put: post('/v3/kv/put', json<EtcdKeyValue>(), json<object>()),
  range: post('/v3/kv/range', json<{ key: string; range_end?: string }>(), json<{ kvs?: EtcdKeyValue[] }>())
})

export const member = {
  replicated: true,
  run: [
    './etcd',
    '--data-dir={data}/etcd',
    '--listen-client-urls=http://127.0.0.1:{port}',
    '--advertise-client-urls=http://127.0.0.1:{port}'
  ],
  // The readiness check succeeds only once this etcd member has rejoined its cluster.
  ready: '/health',
  config: ['ETCD_NAME', 'ETCD_INITIAL_CLUSTER', 'ETCD_LISTEN_PEER_URLS', 'ETCD_INITIAL_ADVERTISE_PEER_URLS']
}
