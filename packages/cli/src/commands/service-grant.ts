import { describeGrant, formatGrantCommands } from '@instar/formats'
import type { CliCommand } from '../command.js'
import { addDryRunOption, type PeerCommandOptions } from '../options/global.js'
import { listGrants, planGrant, planGrantWithdrawal } from '../settings/grants.js'
import {
  addSettingOptions,
  applySettingChange,
  loadPeerProgramSettings,
  loadProgramReleases,
  maybeLoadProgramReleases,
  type SettingCommandOptions
} from '../settings/peer-settings.js'

/** Adds `instar service grant`. */
export function addGrantCommands(service: CliCommand): void {
  const grant = service
    .command('grant')
    .description("let containers use the machine's network, capabilities or devices")
    .helpCommand(false)
  for (const add of [addGrantList, addGrantAdd, addGrantRemove]) add(grant)
}

function addGrantList(grant: CliCommand): void {
  grant
    .command('list')
    .summary('list what releases request, and what you have granted')
    .description(
      'Lists your grants, and the permissions that the running release and pending releases request. A release waits until you have granted all its requests. The peer may be running or stopped.'
    )
    .examples('instar service grant list')
    .run(async (io, options: PeerCommandOptions) => {
      const { values } = await loadPeerProgramSettings(io, options)
      const grants = listGrants(await loadProgramReleases(io, options), values)
      const rows = grants.map(({ process, permission, isGranted, requestedBy, effect = '' }) => [
        process,
        permission,
        isGranted ? 'yes' : io.style('yellow', 'no'),
        requestedBy.map(version => `v${version}`).join(', ') || 'no release',
        effect
      ])
      const commands = formatGrantCommands(grants.filter(each => !each.isGranted))
      io.result({ grants }, () =>
        rows.length === 0
          ? 'No release requests a permission, and none is granted.'
          : [
              io.table(['PROCESS', 'PERMISSION', 'GRANTED', 'REQUESTED BY', 'EFFECT'], rows),
              commands.length === 0 ? [] : ['', 'To grant the open requests:', commands.map(each => `  ${each}`)]
            ]
      )
    })
}

function addGrantAdd(grant: CliCommand): void {
  const command = grant
    .command('add')
    .argument('<process>', 'the process, which is a service of the compose file')
    .argument('<permissions...>', 'network, a capability such as NET_ADMIN, or a device such as /dev/dri')
    .summary('grant permissions to a process')
    .description(
      'Grants permissions that a release requests with network_mode: host, cap_add or devices. With network, the process can open and reach all ports of this machine, also on loopback. A waiting release continues by itself, and the grant lasts for later releases. To undo it, run instar service grant remove. Under systemd, grant a device while the peer is stopped, and then run sudo instar peer start.'
    )
    .examples(
      'instar service grant add web network',
      'instar service grant add vpn NET_ADMIN /dev/net/tun',
      'instar service grant add web /dev/dri --in-advance'
    )
  addSettingOptions(command).run(async (io, process: string, permissions: string[], options: SettingCommandOptions) => {
    const change = planGrant(await maybeLoadProgramReleases(io, options), process, permissions)
    await applySettingChange(
      io,
      options,
      change,
      Object.keys(change.set ?? {})
        .map(describeGrant)
        .join(', and ')
    )
  })
}

function addGrantRemove(grant: CliCommand): void {
  const command = grant
    .command('remove')
    .argument('<process>', 'the process that has the grants')
    .argument('<permissions...>', 'the permissions to withdraw')
    .summary('withdraw permissions from a process')
    .description(
      'Withdraws permissions from a process. If the running release uses one of them, stop the peer first. A release that requests a withdrawn permission does not start until you grant it again.'
    )
    .examples('instar service grant remove web /dev/dri')
  addDryRunOption(command).run(async (io, process: string, permissions: string[], options: SettingCommandOptions) => {
    const change = planGrantWithdrawal((await loadPeerProgramSettings(io, options)).values, process, permissions)
    await applySettingChange(io, options, change, `no longer grants ${permissions.join(' and ')} to ${process}`)
  })
}
