// What the server sends. Under api/, numbers are numbers and no field is absent. The JSON gateway under v3/ sends
// 64-bit numbers as strings and leaves out what is zero. Both send bytes in base64, and IDs as decimal strings.

/**
 * @typedef {object} Session
 * @property {boolean} write
 * @property {boolean} auth_enabled
 * @property {boolean} has_leader
 * @property {string | null} user
 * @property {boolean} admin
 * @property {string[]} roles
 * @property {{key: string, range_end: string, read: boolean, write: boolean}[]} permissions
 * @property {string} member_name
 * @property {string} cluster_id
 * @property {string} identity Sent with each call, so that no other cluster accepts it.
 * @property {string[]} client_urls
 * @property {number} max_txn_ops
 * @property {number} max_request_bytes
 */

/**
 * @typedef {object} Member
 * @property {string} id
 * @property {string} name Empty until the member has started.
 * @property {string[]} peer_urls
 * @property {string[]} client_urls
 * @property {boolean} is_self
 * @property {"leader" | "follower" | "learner"} role
 * @property {boolean} reachable
 * @property {boolean | null} has_leader
 * @property {string | null} error
 * @property {string | null} version
 * @property {number | null} lag
 * @property {number | null} db_size
 * @property {number | null} db_size_in_use
 * @property {number | null} db_quota
 */

/** @typedef {{bounds: number[], counts: number[]}} Histogram The last count has no upper bound. */

/**
 * @typedef {Record<"title" | "evidence" | "consequence" | "remedy", string> & {level: "critical" | "warning", commands:
 *   string[]}} Finding
 */

/**
 * @typedef {object} Overview
 * @property {number} time_ms
 * @property {{version: string, commit: string}} build Which Quorate the member is that serves the console.
 * @property {string} cluster_id
 * @property {string} member_id
 * @property {string | null} cluster_version
 * @property {string | null} leader
 * @property {number} term
 * @property {number} revision
 * @property {number} compact_revision
 * @property {number} keys
 * @property {number} leases
 * @property {number} watchers
 * @property {number} slow_watchers
 * @property {Member[]} members
 * @property {{findings: Finding[], unchecked: string[], voters: number, voters_up: number, failures_tolerated: number}}
 *   diagnosis
 * @property {{member_id: string, alarm: string}[]} alarms
 * @property {{flag: string, path: string, subject: string, not_after_ms: number}[]} certificates
 * @property {Record<"reads" | "writes" | "failed" | "received_bytes" | "sent_bytes", number>} counters
 * @property {Record<"read" | "write" | "wal_fsync" | "backend_commit", Histogram>} histograms
 */

/**
 * @typedef {{count: number, next: string | null, children: {key: string, folder: boolean, count?: number, size?:
 *   number, lease?: string}[]}} Children
 */
/** @typedef {{revision: number, deleted: boolean, version: number, size: number}} Change */
/** @typedef {{compact_revision: number, more: boolean, changes: Change[]}} History */

/** @typedef {{header: {revision: string}}} Headed */
/**
 * @typedef {{key: string, value?: string, create_revision?: string, mod_revision?: string, version?: string, lease?:
 *   string}} KeyValue
 */
/** @typedef {Headed & {kvs?: KeyValue[], more?: boolean, count?: string}} RangeResponse */
/** @typedef {{type?: string, kv: KeyValue, prev_kv?: KeyValue}} WatchEvent */
/**
 * @typedef {Headed & {created?: boolean, canceled?: boolean, cancel_reason?: string, compact_revision?: string,
 *   events?: WatchEvent[]}} WatchResponse
 */

/**
 * @typedef {Partial<Record<"name" | "calls" | "errors" | "received_bytes" | "sent_bytes" | "duration_us" | "address",
 *   string>>} Load
 */
/**
 * @typedef {Partial<Record<"caller" | "memory_bytes" | "connections" | "calls" | "watchers" | "leases" |
 *   "waiting_requests", string>>} Holding
 */
/**
 * @typedef {Partial<Record<"time_ms" | "caller" | "address" | "method" | "key" | "range_end" | "duration_us" |
 *   "sent_bytes" | "code", string>>} SlowRequest
 */
/**
 * @typedef {Partial<Record<"prefix" | "keys" | "bytes" | "history_bytes" | "writes" | "watchers" | "quota_keys" |
 *   "quota_bytes", string>>} PrefixUsage
 */
/**
 * @typedef {{service: string, id: string, address: string, port: number, status: string, tags?: string[],
 *   check?: {target: string}, maintenance_reason?: string, changes?: CheckResult[], last_result?: CheckResult}}
 *   ServiceInstance
 * @typedef {{status: string, time_ms?: string, output?: string}} CheckResult
 */

/**
 * @typedef {{key: string, value_size?: string, in_key?: boolean, excerpt?: string, match_start?: string, match_end?:
 *   string}} SearchHit
 */

/**
 * The response of each path that the console reads.
 * @typedef {{
 *   "api/session": Session,
 *   "api/overview": Overview,
 *   "api/children": Children,
 *   "api/history": History,
 *   "api/deleted": {compact_revision: number, next: string | null, keys: {key: string, revision: number,
 *     leased: boolean}[]},
 *   "api/locks": {names: string[], count: number},
 *   "api/check-yaml": {problem: import("./json.js").Problem | null},
 *   "api/indent-yaml": {text: string | null},
 *   "api/read-file": {pairs: [string, string][], lists: [string, number][], whole_keys: boolean,
 *     warning: string | null},
 *   "api/check-import": {warning: string | null},
 *   "api/has-password": {has_password: boolean},
 *   "api/write-yaml": {text: string},
 *   "api/common-flags": {flags: string[]},
 *   "api/move-leader": {},
 *   "api/defragment": {},
 *   "api/snapshot": {url: string, file_name: string},
 *   "v3/kv/range": RangeResponse,
 *   "v3/kv/txn": Headed & {succeeded?: boolean, responses?: {response_delete_range?: {deleted?: string},
 *     response_range?: RangeResponse}[]},
 *   "v3/kv/compaction": {},
 *   "v3/lease/leases": {leases?: {ID: string}[]},
 *   "v3/lease/timetolive": {TTL?: string, grantedTTL?: string, keys?: string[]},
 *   "v3/lease/grant": {ID: string},
 *   "v3/lease/revoke": {},
 *   "v3/cluster/member/add": {member: {ID: string}},
 *   "v3/cluster/member/promote": {},
 *   "v3/cluster/member/remove": {},
 *   "v3/maintenance/alarm": {},
 *   "v3/auth/user/list": {users?: string[]},
 *   "v3/auth/user/get": {roles?: string[]},
 *   "v3/auth/user/add": {},
 *   "v3/auth/user/changepw": {},
 *   "v3/auth/user/grant": {},
 *   "v3/auth/user/revoke": {},
 *   "v3/auth/user/delete": {},
 *   "v3/auth/role/add": {},
 *   "v3/auth/role/grant": {},
 *   "v3/auth/role/revoke": {},
 *   "v3/auth/role/delete": {},
 *   "v3/auth/role/list": {roles?: string[]},
 *   "v3/auth/role/get": {perm?: {permType?: "READ" | "WRITE" | "READWRITE", key?: string, range_end?: string}[]},
 *   "v3/quorate/search": {hits?: SearchHit[], next_key?: string, revision?: string, scanned?: string},
 *   "v3/quorate/usage": {total?: PrefixUsage, prefixes?: PrefixUsage[], more?: boolean, window_ms?: string},
 *   "v3/quorate/service/list": {instances?: ServiceInstance[], invalid_keys?: {key: string, error: string}[],
 *     next?: string},
 *   "v3/quorate/top": {window_ms?: string, total?: Load, callers?: Load[], prefixes?: Load[], methods?: Load[],
 *     holdings?: Holding[], slow_requests?: SlowRequest[]},
 *   "v3/quorate/audit/status": {enabled?: boolean, destination?: string, written_lines?: string, lost_lines?: string,
 *     error?: string, lines?: string[]},
 *   "v3/quorate/archive/status": Headed & ArchiveStatus,
 *   "v3/quorate/diagnose": {facts?: {facts?: {archive?: ArchiveStatus}[]}},
 *   "v3/quorate/autopilot/status": {enabled?: boolean, paused?: boolean, size?: string, members?: object[],
 *     notes?: string[]},
 * }} Responses
 */

/**
 * @typedef {{enabled?: boolean, url?: string, encrypted?: boolean, writing?: boolean, revision?: string,
 *   lag_ms?: string, snapshot_time_ms?: string, verified_time_ms?: string, error?: string}} ArchiveStatus
 */

export {};
