import { useNetwork } from './api.js'
import { Card, Heading, Relative, Table, Words } from './elements.js'

const short = (hex: string): string => hex.slice(0, 8)

export function TrustView() {
  const { trust, network, admission } = useNetwork().status
  const release = (version: number) => (
    <a class="unbroken" href={`#/releases/${version}`}>
      Version {version}
    </a>
  )
  const expiries = Object.entries({
    'The trust documents': trust.freshUntil,
    'The certificate of this peer': admission.certificate?.expires
  }).flatMap(([what, at]) => (at === undefined ? [] : [[what, <Relative at={at} />]]))
  const halts = trust.halts.map(({ version, reason, at, signedBy }) => [
    release(version),
    <Words text={reason} />,
    <Relative at={at} />,
    signedBy.map(short).join(', ')
  ])
  const forks = trust.forkSides.map(({ version, descriptor, signedBy }) => [
    release(version),
    <code>{descriptor}</code>,
    signedBy.map(short).join(', ')
  ])
  return (
    <>
      <Heading title="Trust">
        The trust documents of network {short(network)} are {trust.fresh ? 'fresh' : 'stale, so no upgrade starts'}.
      </Heading>
      <Card title="What expires when">
        <Table head={['What', 'Expires']} rows={expiries} empty="Nothing expires." />
      </Card>
      <Card title="Halts">
        <Table head={['Release', 'Reason', 'Halted', 'Signed by']} rows={halts} empty="No version is halted." />
      </Card>
      <Card title="Forks">
        <Table
          head={['Release', 'Descriptor', 'Signed by']}
          rows={forks}
          empty="No two signed releases have the same number."
        />
      </Card>
    </>
  )
}
