import { expect, test } from 'vitest'
import {
  listEndpoints,
  planEndpointBinding,
  planEndpointReset,
  planPinnedPortSetting
} from '../../src/settings/endpoints.js'
import { createProgramReleases } from './programs.js'

const releases = createProgramReleases({}, { endpoints: { port: { kind: 'http' }, s3: { kind: 'tcp' } } })
const values = { 'port.port': '9000', 'endpoint.s3': 'public:[::]:8333', 'endpoint.gone': '81', 'kept.media': 'yes' }

test("the list has each endpoint with the operator's choices", () => {
  expect(listEndpoints(releases, values)).toEqual([
    { name: 'port', kind: 'http', declaredBy: [1, 2], isPublic: false, pinnedPort: 9000 },
    { name: 's3', kind: 'tcp', declaredBy: [2], address: '[::]:8333', isPublic: true },
    { name: 'gone', declaredBy: [], address: '127.0.0.1:81', isPublic: false }
  ])
})

test.each([
  ['bind a mistyped endpoint', () => planEndpointBinding(releases, 's4', '80', false), 'choose from port, s3'],
  ['bind the main endpoint', () => planEndpointBinding(releases, 'port', '80', false), 'peer start --http'],
  ['open an endpoint without --public', () => planEndpointBinding(releases, 's3', 'public:80', false), '80 --public'],
  ['pin a mistyped endpoint', () => planPinnedPortSetting(releases, 's4', '80'), 'no endpoint s4'],
  ['unpin an endpoint that is only bound', () => planEndpointReset(values, 's3', 'port'), 'stores no port']
])('refuses to %s', (_title, plan, message) => {
  expect(plan).toThrow(message)
})
