//! An interpreter that runs assembled BPF programs as the kernel would. Tests use it to check the programs'
//! results.

use super::Instruction;
use super::assembler::{OF_MEMORY, code};

/// The simulated addresses of the context (the program's input) and of the program's memory (a BPF map).
const CONTEXT: usize = 1 << 16;
const MEMORY: usize = 1 << 17;

/// Runs a program with this context and memory. Returns its result.
pub(crate) fn run(program: &[Instruction], context: &mut [u32], memory: &mut [u32]) -> u32 {
    let mut registers = [0, u32::try_from(CONTEXT).unwrap(), 0, 0, 0, 0, 0];
    let mut at = 0;
    loop {
        let Instruction { code, registers: both, offset, value } = program[at];
        let (to, from) = (usize::from(both & 15), usize::from(both >> 4));
        let (value, offset) = (value.cast_unsigned(), usize::from(offset.unsigned_abs()));
        at += 1;
        match code {
            code::POINT => {
                assert_eq!(from, usize::from(OF_MEMORY));
                registers[to] = u32::try_from(MEMORY).unwrap() + program[at].value.unsigned_abs();
                at += 1;
            }
            code::LOAD => {
                let place = usize::try_from(registers[from]).unwrap() + offset;
                registers[to] = match place.checked_sub(MEMORY) {
                    Some(place) => memory[place / 4],
                    None => context[(place - CONTEXT) / 4],
                };
            }
            code::STORE => {
                let place = usize::try_from(registers[to]).unwrap() + offset;
                match place.checked_sub(MEMORY) {
                    Some(place) => memory[place / 4] = registers[from],
                    None => context[(place - CONTEXT) / 4] = registers[from],
                }
            }
            code::SET => registers[to] = value,
            code::COPY => registers[to] = registers[from],
            code::AND => registers[to] &= value,
            code::SHIFT_RIGHT => registers[to] >>= value,
            code::JUMP => at += offset,
            code::JUMP_IF if registers[to] == value => at += offset,
            code::JUMP_UNLESS if registers[to] != value => at += offset,
            code::JUMP_UNLESS_SAME if registers[to] != registers[from] => at += offset,
            code::JUMP_IF | code::JUMP_UNLESS | code::JUMP_UNLESS_SAME => {}
            code::EXIT => return registers[0],
            _ => unreachable!("{code:x}"),
        }
    }
}
