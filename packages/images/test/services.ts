import type { ResolvedComposeService } from '../src/compose-file.js'

/** Returns the service `web` as Docker Compose would expand it. */
export function createService(fields: Partial<ResolvedComposeService>): ResolvedComposeService {
  return {
    name: 'web',
    image: 'web',
    env: {},
    secrets: {},
    depends_on: {},
    healthcheck: {},
    volumes: [],
    aliases: [],
    links: [],
    tmpfs: [],
    expose: [],
    extra_hosts: [],
    cap_add: [],
    devices: [],
    ports: [],
    ...fields
  }
}
