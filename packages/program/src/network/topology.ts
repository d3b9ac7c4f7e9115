// Decides which processes of a program reach each other, at which addresses, and under which names. As under Docker, a container reaches
// only the containers with which it shares a network. The peer reaches every container.

import { hasContainers, listProgramProcesses, type ProcessPlan, type ProgramPlan } from '@instar/formats'
import type { BridgeMember } from '@instar/sandbox'
import { loopback } from './ports.js'

/** The peer's IP address on each bridge. Like Docker's gateway, it lies in 172.16.0.0/12, where applications expect their reverse proxy. */
export const bridgeGatewayAddress = '172.29.254.129'

/** Returns the IP address at which the peer and the program's other processes reach a process. Default: the main process. */
export function resolveProcessAddress(program: ProgramPlan, name?: string): string {
  if (!hasContainers(program)) return loopback
  const owner = findNamespaceOwner(program, name)?.name
  const index = listProgramProcesses(program).findIndex(each => each.name === owner)
  return bridgeGatewayAddress.replace(/\d+$/, last => `${Number(last) + 1 + index}`)
}

/** Whether an address belongs to a container with only internal networks. Such a container has no outside access, not even to the DNS resolver. */
export function isInternalContainer(program: ProgramPlan, address: string | undefined): boolean {
  return listProgramProcesses(program).some(
    ({ name, image }) => image?.container?.internal === true && resolveProcessAddress(program, name) === address
  )
}

/**
 * Assigns one bridge to each network, and returns the address and the bridges of each container.
 * @param names the containers that get a network namespace of their own
 */
export function planBridges(program: ProgramPlan, names: readonly string[]): BridgeMember[] {
  const all = [...new Set(names.flatMap(name => listNetworks(program, name)))]
  return names.map(name => {
    const own = listNetworks(program, name)
    return {
      address: resolveProcessAddress(program, name),
      bridges: all.flatMap((each, i) => (own.includes(each) ? i : []))
    }
  })
}

/** Lists the host names that a process can resolve, as pairs of address and name. Default: the main process. */
export function listHostNames(program: ProgramPlan, viewer?: string): string[][] {
  const own = listNetworks(program, viewer)
  return listProgramProcesses(program).flatMap(({ name, aliases = [], image }) => {
    const common = listNetworks(program, name).filter(each => own.includes(each))
    if (common.length === 0) return []
    const ofNetworks = common.flatMap(each => image?.container?.networks?.[each] ?? [])
    const address = resolveProcessAddress(program, name)
    return [...new Set([name, ...aliases, ...ofNetworks])].map(each => [address, each])
  })
}

function listNetworks(program: ProgramPlan, name: string | undefined): string[] {
  return Object.keys(findNamespaceOwner(program, name)?.image?.container?.networks ?? { default: [] })
}

/** Returns the process whose network namespace a process uses. */
function findNamespaceOwner(program: ProgramPlan, name = program.name ?? 'main'): ProcessPlan | undefined {
  const processes = listProgramProcesses(program)
  const owner = processes.find(each => each.name === name)?.image?.container?.networkOf ?? name
  return processes.find(each => each.name === owner)
}
