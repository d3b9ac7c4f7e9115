// Builds the input of `ip -batch` that connects containers. Each network of a compose file is a bridge, so no packet passes between two
// containers without a common network.
//
// A container has the same address on all its bridges, and so does the peer. A container's first interface has the route to the whole block
// of 32 addresses. If a second container is reachable only over another bridge, the first container gets a host route to it. Both
// containers choose the lowest-numbered bridge that they share.

/** The network settings of one container: its IP address, and the bridges to which it is connected. */
export interface BridgeMember {
  readonly address: string
  /** The numbers of the bridges to which the container is connected, in ascending order. */
  readonly bridges: readonly number[]
}

interface RunningMember extends BridgeMember {
  /** The id of a process in the container's network namespace. */
  readonly pid: number
  /** Whether pasta runs in the namespace. If so, pasta's interface already has the name eth0. */
  readonly hasPasta: boolean
}

/** Returns the `ip` commands for the network namespace that contains the bridges. They also create the veth interfaces of the containers. */
export function toBridgeCommands(address: string, members: readonly RunningMember[]): string[] {
  const bridges = [...new Set([0, ...members.flatMap(each => each.bridges)])]
  return [
    ...bridges.flatMap(bridge => [
      `link add bridge${bridge} address 02:00:00:00:00:02 type bridge`,
      ...toInterfaceUpCommands(`bridge${bridge}`, address, bridge === 0),
      // Forbid routing between the bridges. A namespace inherits `ip_forward` from the machine, and could otherwise forward packets from
      // one bridge to another.
      ...(bridges.length > 1 ? [`rule add iif bridge${bridge} prohibit`] : [])
    ]),
    ...members.flatMap((member, i) => [
      ...member.bridges.map(
        bridge =>
          `link add veth${i}-${bridge} up master bridge${bridge} type veth peer ${formatInterfaceName(member, bridge)} netns ${member.pid}`
      ),
      ...(member.bridges[0] === 0 ? [] : [`route add ${member.address} dev bridge${member.bridges[0]}`])
    ])
  ]
}

/** Returns the `ip` commands that set up the addresses and routes in one container's network namespace. */
export function toBridgeMemberCommands(member: RunningMember, all: readonly BridgeMember[]): string[] {
  const { address, bridges } = member
  const routes = all.flatMap(other => {
    const common = bridges.find(each => other.bridges.includes(each))
    if (common === undefined || common === bridges[0]) return []
    return `route add ${other.address} dev ${formatInterfaceName(member, common)}`
  })
  return [
    ...bridges.flatMap((bridge, i) => toInterfaceUpCommands(formatInterfaceName(member, bridge), address, i === 0)),
    ...routes
  ]
}

function toInterfaceUpCommands(name: string, address: string, isFirst: boolean): string[] {
  return [`address add ${address}/${isFirst ? 27 : 32} dev ${name}`, `link set ${name} up`]
}

function formatInterfaceName({ bridges, hasPasta }: RunningMember, bridge: number): string {
  return `eth${bridges.indexOf(bridge) + Number(hasPasta)}`
}
