// Where a browser can open the web UI of another node.

/**
 * @typedef {{name: string, http: string | null}} Member
 * @typedef {{name: string, members: Member[], links: Record<string, string>}} Hosts
 */

/**
 * The URL that this node announces for itself, if it has one. Browsers refuse some, such as scoped IPv6 addresses.
 * @param {Hosts} hosts
 */
function ownUrl({ members, name }) {
  const http = members.find((member) => member.name === name)?.http;
  try {
    return http ? new URL(http) : null;
  } catch {
    return null;
  }
}

/**
 * The URL of another node, or null if none is known to work. An IP address works if it has worked for this node.
 * @param {Member} member
 * @param {Hosts} hosts
 */
export function linkTo(member, hosts) {
  if (ownUrl(hosts)?.origin === location.origin) return member.http;
  return Object.hasOwn(hosts.links, member.name) ? hosts.links[member.name] : null;
}

/**
 * Whether the browser has reached this node at another port than its own.
 * @param {Hosts} hosts
 */
export function isBehindProxy(hosts) {
  return ownUrl(hosts)?.port !== location.port;
}
