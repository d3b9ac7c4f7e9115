import { mainEndpointName } from '@instar/formats'
import type { CliCommand } from '../command.js'
import { addDryRunOption, type PeerCommandOptions } from '../options/global.js'
import { listEndpoints, planEndpointBinding, planEndpointReset, planPinnedPortSetting } from '../settings/endpoints.js'
import {
  addSettingOptions,
  applySettingChange,
  loadPeerProgramSettings,
  loadProgramReleases,
  maybeLoadProgramReleases,
  type SettingCommandOptions
} from '../settings/peer-settings.js'

/** Adds `instar service endpoint`. */
export function addEndpointCommands(service: CliCommand): void {
  const endpoint = service
    .command('endpoint')
    .description("choose the addresses and ports of the program's endpoints")
    .helpCommand(false)
  for (const add of [addEndpointList, addEndpointBind, addEndpointUnbind, addEndpointPin, addEndpointUnpin])
    add(endpoint)
}

function addEndpointList(endpoint: CliCommand): void {
  endpoint
    .command('list')
    .summary('list the endpoints, and the addresses that you have chosen')
    .description(
      'Lists the endpoints of the running release and of pending releases, with your choices. The peer may be running or stopped. For the addresses that are in use now, run instar status.'
    )
    .examples('instar service endpoint list')
    .run(async (io, options: PeerCommandOptions) => {
      const { values } = await loadPeerProgramSettings(io, options)
      const endpoints = listEndpoints(await loadProgramReleases(io, options), values)
      const rows = endpoints.map(({ name, kind = '', declaredBy, address, isPublic, pinnedPort = '' }) => [
        name,
        kind,
        declaredBy.map(version => `v${version}`).join(', ') || 'no release',
        address ?? (name === mainEndpointName ? '(an option of peer start)' : 'not bound'),
        isPublic ? 'yes' : '',
        String(pinnedPort)
      ])
      io.result({ endpoints }, () =>
        rows.length === 0
          ? 'No release declares an endpoint.'
          : io.table(['ENDPOINT', 'KIND', 'DECLARED BY', 'ADDRESS', 'PUBLIC', 'PINNED PORT'], rows)
      )
    })
}

function addEndpointBind(endpoint: CliCommand): void {
  const command = endpoint
    .command('bind')
    .argument('<endpoint>', 'the name of the endpoint')
    .argument('<address>', 'a port for callers on this machine, or an IP address with a port')
    .summary('let callers reach an endpoint at an address')
    .description(
      'Lets callers reach an endpoint at an address, in place of any earlier one. For http and grpc, callers on other machines need a token. For tcp, the peer accepts such callers only with --public. The peer does not protect direct and udp endpoints. To undo it, run instar service endpoint unbind.'
    )
    .option('--public', "require no token, so that only the program's own logins protect the endpoint")
    .examples('instar service endpoint bind admin 9001', 'instar service endpoint bind s3 0.0.0.0:8333 --public')
  addSettingOptions(command).run(
    async (io, name: string, address: string, options: SettingCommandOptions & { readonly public?: true }) => {
      const change = planEndpointBinding(
        await maybeLoadProgramReleases(io, options),
        name,
        address,
        options.public === true
      )
      await applySettingChange(
        io,
        options,
        change,
        `binds the endpoint ${name} to ${address}${options.public ? ', and requires no token from callers' : ''}`
      )
    }
  )
}

function addEndpointUnbind(endpoint: CliCommand): void {
  const command = endpoint
    .command('unbind')
    .argument('<endpoint>', 'an endpoint that you have bound')
    .summary('remove the address of an endpoint')
    .description(
      'Removes the address of an endpoint. For http, grpc and tcp, the peer stops listening. For direct and udp, the program restarts with its default address.'
    )
    .examples('instar service endpoint unbind s3')
  addDryRunOption(command).run(async (io, name: string, options: SettingCommandOptions) => {
    const change = planEndpointReset((await loadPeerProgramSettings(io, options)).values, name, 'address')
    await applySettingChange(io, options, change, `no longer binds the endpoint ${name}`)
  })
}

function addEndpointPin(endpoint: CliCommand): void {
  const command = endpoint
    .command('pin')
    .argument('<endpoint>', `the name of the endpoint; the main one is called ${mainEndpointName}`)
    .argument('<port>', 'a free port of this machine')
    .summary('choose the port on which the program listens behind the peer')
    .description(
      'Chooses the port on which the program listens behind the peer, and restarts the program. Use this if another server needs the current port. Releases cannot overlap while a port is pinned. To undo it, run instar service endpoint unpin.'
    )
    .examples('instar service endpoint pin s3 9000')
  addSettingOptions(command).run(async (io, name: string, port: string, options: SettingCommandOptions) => {
    await applySettingChange(
      io,
      options,
      planPinnedPortSetting(await maybeLoadProgramReleases(io, options), name, port),
      `pins the endpoint ${name} to port ${port}`
    )
  })
}

function addEndpointUnpin(endpoint: CliCommand): void {
  const command = endpoint
    .command('unpin')
    .argument('<endpoint>', 'an endpoint whose port you have pinned')
    .summary("let the release or the peer choose the program's port again")
    .description(
      'Lets the release or the peer choose the port on which the program listens. The program restarts if the port changes.'
    )
    .examples('instar service endpoint unpin s3')
  addDryRunOption(command).run(async (io, name: string, options: SettingCommandOptions) => {
    const change = planEndpointReset((await loadPeerProgramSettings(io, options)).values, name, 'port')
    await applySettingChange(io, options, change, `no longer pins the endpoint ${name} to a port`)
  })
}
