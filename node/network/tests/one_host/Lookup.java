/** Prints the addresses of a name. */
class Lookup {
    public static void main(String[] names) throws Exception {
        for (var address : java.net.InetAddress.getAllByName(names[0])) {
            System.out.println(address.getHostAddress());
        }
    }
}
