//! Compiles a profile to a filter of the kernel: a program in classic BPF that returns the action for each system call.
//!
//! For each architecture, the numbers of the system calls are joined to ranges with the same answer. A binary search
//! finds the range, so that a call costs about eight comparisons.

use super::machine::{ARM_PRIVATE, Architecture, Machine};
use super::profile::{Action, Comparison, Condition, Profile, Rule};
use runtime::{BpfInstruction, SeccompFilter};
use std::collections::BTreeMap;

/// Offsets in the kernel's `seccomp_data`.
const NUMBER: u32 = 0;
const ARCHITECTURE: u32 = 4;
const ARGUMENTS: u32 = 16;

/// Codes of classic BPF instructions.
const LOAD: u16 = 0x20;
const AND: u16 = 0x54;
const JUMP: u16 = 0x05;
const JUMP_EQUAL: u16 = 0x15;
const JUMP_GREATER: u16 = 0x25;
const JUMP_GREATER_OR_EQUAL: u16 = 0x35;
const RETURN: u16 = 0x06;

/// Maximum distance of a conditional jump.
const CONDITIONAL_JUMP_MAX: usize = 255;
/// First number of x86's ABI x32, whose calls no rule covers.
const X32: u32 = 0x4000_0000;
const ENOSYS: u16 = 38;

/// Compiles a profile.
pub(super) fn compile(profile: &Profile, machine: Machine) -> SeccompFilter {
    let mut program = vec![load(ARCHITECTURE)];
    let compatible = profile.allows_32_bit.then_some(machine.compatible);
    for architecture in [machine.native].into_iter().chain(compatible) {
        let calls = architecture_program(profile, architecture);
        program.push(jump_if(JUMP_EQUAL, architecture.audit, 1, 0));
        program.push(jump(calls.len()));
        program.extend(calls);
    }
    program.push(ret(Action::KillProcess));
    SeccompFilter(program)
}

/// Answer to a system call: rules in order, the last of which has no condition.
type Answer<'a> = Vec<&'a Rule>;

fn architecture_program(profile: &Profile, architecture: Architecture) -> Vec<BpfInstruction> {
    let calls = answers(profile, architecture);
    // Programs treat ENOSYS as a kernel without the system call and use an older one. So system calls that are newer
    // than the profile get it, as with runc, unless the profile only lists exceptions from allowing all.
    let newer = match profile.default {
        Action::Allow | Action::Log | Action::Trace(_) => profile.default,
        _ => Action::Errno(ENOSYS),
    };
    let mut ranges: Vec<(u32, Vec<BpfInstruction>)> = Vec::new();
    let mut add = |start: u32, code: Vec<BpfInstruction>| {
        if ranges.last().is_none_or(|(_, last)| *last != code) {
            ranges.push((start, code));
        }
    };
    let newest = calls.keys().rfind(|number| **number < ARM_PRIVATE);
    let newest = newest.copied().unwrap_or(0);
    let mut next = 0;
    for (number, answer) in &calls {
        if *number > next {
            let unlisted = if next > newest {
                newer
            } else {
                profile.default
            };
            add(next, vec![ret(unlisted)]);
        }
        add(*number, answer_code(answer, profile.default));
        next = number + 1;
    }
    add(next, vec![ret(newer)]);
    add(X32, vec![ret(Action::Errno(ENOSYS))]);
    let mut program = vec![load(NUMBER)];
    program.extend(search(&ranges));
    program
}

/// Returns the rules of each system call that has any.
fn answers(profile: &Profile, architecture: Architecture) -> BTreeMap<u32, Answer<'_>> {
    let mut calls: BTreeMap<u32, Answer<'_>> = BTreeMap::new();
    // Like runc, ignores rules that change nothing.
    let effective = profile
        .rules
        .iter()
        .filter(|rule| rule.action != profile.default);
    for rule in effective {
        for number in rule
            .names
            .iter()
            .filter_map(|name| (architecture.number)(name))
        {
            let answer = calls.entry(number).or_default();
            let is_decided = answer.last().is_some_and(|last| last.conditions.is_empty());
            if is_decided {
                continue;
            }
            if rule.conditions.is_empty() {
                answer.clear();
            }
            answer.push(rule);
        }
    }
    calls
}

/// Returns a binary search for the range that contains the loaded number. Each range starts with its lowest number.
fn search(ranges: &[(u32, Vec<BpfInstruction>)]) -> Vec<BpfInstruction> {
    match ranges {
        [] => Vec::new(),
        [(_, code)] => code.clone(),
        _ => {
            let (lower, upper) = ranges.split_at(ranges.len() / 2);
            let start = upper.first().map_or(0, |(start, _)| *start);
            let lower = search(lower);
            let mut program = match u8::try_from(lower.len()) {
                Ok(distance) => vec![jump_if(JUMP_GREATER_OR_EQUAL, start, distance, 0)],
                Err(_) => vec![
                    jump_if(JUMP_GREATER_OR_EQUAL, start, 0, 1),
                    jump(lower.len()),
                ],
            };
            program.extend(lower);
            program.extend(search(upper));
            program
        }
    }
}

/// Returns the code that applies the first rule whose conditions are met.
fn answer_code(rules: &[&Rule], default: Action) -> Vec<BpfInstruction> {
    let mut program = Vec::new();
    for rule in rules {
        program.extend(rule_code(rule));
    }
    if rules.last().is_none_or(|last| !last.conditions.is_empty()) {
        program.push(ret(default));
    }
    program
}

/// Returns code that ends with the rule's action, or continues behind itself if a condition isn't met.
fn rule_code(rule: &Rule) -> Vec<BpfInstruction> {
    let mut program = vec![ret(rule.action)];
    for condition in rule.conditions.iter().rev() {
        let mut checked = condition_code(condition, program.len());
        checked.append(&mut program);
        program = checked;
    }
    program
}

/// Returns code that continues behind itself if the condition is met, and else `rest` instructions later. The halves of
/// the 64-bit argument are compared one after the other.
fn condition_code(condition: &Condition, rest: usize) -> Vec<BpfInstruction> {
    let low = ARGUMENTS + 8 * u32::from(condition.argument);
    let (value_high, value_low) = halves(condition.value);
    // The rules have few conditions, and each has at most six instructions.
    let rest = u8::try_from(rest.min(CONDITIONAL_JUMP_MAX - 8)).unwrap_or_default();
    let (high, low) = (load(low + 4), load(low));
    match condition.comparison {
        Comparison::Equal => vec![
            high,
            jump_if(JUMP_EQUAL, value_high, 0, rest + 2),
            low,
            jump_if(JUMP_EQUAL, value_low, 0, rest),
        ],
        Comparison::NotEqual => vec![
            high,
            jump_if(JUMP_EQUAL, value_high, 0, 2),
            low,
            jump_if(JUMP_EQUAL, value_low, rest, 0),
        ],
        Comparison::MaskedEqual(mask) => {
            let (mask_high, mask_low) = halves(mask);
            vec![
                high,
                statement(AND, mask_high),
                jump_if(JUMP_EQUAL, value_high, 0, rest + 3),
                low,
                statement(AND, mask_low),
                jump_if(JUMP_EQUAL, value_low, 0, rest),
            ]
        }
        Comparison::Greater | Comparison::GreaterOrEqual => {
            let last = match condition.comparison {
                Comparison::Greater => JUMP_GREATER,
                _ => JUMP_GREATER_OR_EQUAL,
            };
            vec![
                high,
                jump_if(JUMP_GREATER, value_high, 3, 0),
                jump_if(JUMP_EQUAL, value_high, 0, rest + 2),
                low,
                jump_if(last, value_low, 0, rest),
            ]
        }
        Comparison::Less | Comparison::LessOrEqual => {
            let last = match condition.comparison {
                Comparison::Less => JUMP_GREATER_OR_EQUAL,
                _ => JUMP_GREATER,
            };
            vec![
                high,
                jump_if(JUMP_GREATER, value_high, rest + 3, 0),
                jump_if(JUMP_EQUAL, value_high, 0, 2),
                low,
                jump_if(last, value_low, rest, 0),
            ]
        }
    }
}

fn halves(value: u64) -> (u32, u32) {
    let low = value & u64::from(u32::MAX);
    let half = |value| u32::try_from(value).unwrap_or_default();
    (half(value >> 32), half(low))
}

fn statement(code: u16, value: u32) -> BpfInstruction {
    jump_if(code, value, 0, 0)
}

fn load(offset: u32) -> BpfInstruction {
    statement(LOAD, offset)
}

fn ret(action: Action) -> BpfInstruction {
    statement(RETURN, action.code())
}

fn jump(distance: usize) -> BpfInstruction {
    // The kernel accepts at most 4096 instructions.
    statement(JUMP, u32::try_from(distance).unwrap_or(u32::MAX))
}

/// Creates a conditional jump with its distances if the comparison is true and if it is false.
fn jump_if(code: u16, value: u32, on_true: u8, on_false: u8) -> BpfInstruction {
    BpfInstruction {
        code,
        on_true,
        on_false,
        value,
    }
}
