import { defineContract, get, json } from '@instar/simulator-runtime'

/** The contract covers only the monitoring port. Clients of NATS connect to port 4222 of any member, and choose another when it stops. */
export const natsContract = defineContract('Nats', { facts: get('/varz', json<{ version: string }>()) })

export const member = {
  replicated: true,
  run: [
    './nats-server',
    '--jetstream',
    '--store_dir={data}',
    '--http_port={port}',
    '--name={NATS_NAME}',
    '--cluster_name=instar',
    '--cluster=nats://0.0.0.0:6222',
    '--routes={NATS_ROUTES}'
  ],
  endpoints: { port: { kind: 'http', port: 8222 } } as const,
  ready: '/healthz',
  caughtUp: ['{node}', 'caught-up.mjs', '{port}'],
  config: ['NATS_NAME', 'NATS_ROUTES']
}
